/**
 * Client for the gate in front of a shared volume (native/volume): raises the gate or reads its
 * epoch. The ledger decides the epoch, and NBD traffic uses separate links.
 */
import { CodedError } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { SharedVolume } from '../../contracts/runner.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import { connectTls, type TlsMaterial } from '../../lib/pki/tls.ts';

const laneProtocol = 'novacron-lane/1';
/** First byte of the reply: the certificate and hello were accepted. */
const helloTaken = 1;
const connectMsMax = 3_000;
/** The gate itself waits 8 s for writes that are in flight. */
const answerMsMax = 10_000;
const answerBytesMax = 1024;

export interface VolumeQuestion {
  readonly wish: 'raise' | 'look';
  readonly vm: VmName;
  readonly volume: SharedVolume;
  /** 0 when only reading. */
  readonly epoch: number;
}

export interface VolumeCredentials {
  readonly material: TlsMaterial;
  readonly revoked: RevocationList;
}

/**
 * Sends one request and returns the gate's epoch. After a raise no write of a lower epoch reaches
 * the volume. Failures: ownership/refused (the gate is higher, or does not serve this VM),
 * preflight/volume (no reply, or temporarily unavailable).
 */
export async function askVolumeGate(
  { wish, vm, volume, epoch }: VolumeQuestion, { material, revoked }: VolumeCredentials,
): Promise<number> {
  const { server } = volume;
  const where = `${volume.name} at ${server.name}`;
  const line = await exchange(
    `novacron-volume/1 ${wish} ${vm} ${volume.name} ${epoch}`,
    () => connectTls({
      host: server.address, port: server.port, material, revoked, protocol: laneProtocol,
      expected: [{ role: 'volume', name: server.name }], timeoutMs: connectMsMax,
    }),
  ).catch((error: unknown): never => {
    const { message } = error as Error;
    throw new CodedError('preflight/volume', `${where}: ${message}`, error);
  });
  const [kind, gate, ...why] = line.split(' ');
  if (kind === 'ok') return Number(gate);
  const detail = `${where}: ${why.join(' ')}`;
  throw new CodedError(kind === 'refused' ? 'ownership/refused' : 'preflight/volume', detail);
}

/** Returns a function that raises a volume's gate as this host. Failures: see `askVolumeGate`. */
export const volumeRaiser = (credentials: VolumeCredentials) =>
  (vm: VmName, volume: SharedVolume, epoch: number): Promise<number> =>
    askVolumeGate({ wish: 'raise', vm, volume, epoch }, credentials);

async function exchange(
  text: string, connect: () => ReturnType<typeof connectTls>,
): Promise<string> {
  const socket = await connect();
  const timer = setTimeout(() => socket.destroy(new Error('no answer in time')), answerMsMax);
  try {
    const hello = Buffer.from(text);
    const length = Buffer.alloc(2);
    length.writeUInt16BE(hello.length);
    socket.write(Buffer.concat([length, hello]));
    let heard = Buffer.alloc(0);
    for await (const piece of socket) {
      heard = Buffer.concat([heard, piece as Buffer]);
      const end = heard.indexOf('\n');
      if (end > 0 && heard[0] === helloTaken) return heard.toString('utf8', 1, end);
      if (heard.length > answerBytesMax) break;
    }
    throw new Error('it ended without an answer');
  } finally {
    clearTimeout(timer);
    socket.destroy();
  }
}
