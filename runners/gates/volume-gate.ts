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
  /** The gate takes it before it judges the request. */
  readonly permit?: string;
}

export interface VolumeCredentials {
  readonly material: TlsMaterial;
  readonly revoked: RevocationList;
}

/**
 * Sends one request and returns the gate's epoch. After a raise no write of a lower epoch reaches
 * the volume. Failures: ownership/refused (the gate is higher, or not for this VM or host),
 * preflight/volume (no reply, or temporarily unavailable).
 */
export async function askVolumeGate(
  { wish, vm, volume, epoch, permit }: VolumeQuestion, { material, revoked }: VolumeCredentials,
): Promise<number> {
  const { server } = volume;
  const where = `${volume.name} at ${server.name}`;
  const request = `novacron-volume/1 ${wish} ${vm} ${volume.name} ${epoch}`;
  const line = await exchange(
    permit === undefined ? request : `${request}\n${permit}`,
    () => connectTls({
      host: server.address, port: server.port, material, revoked, protocol: laneProtocol,
      expected: [{ role: 'volume', name: server.name }], timeoutMs: connectMsMax,
    }),
  ).catch((error: unknown): never => {
    const { message } = error as Error;
    throw new CodedError('preflight/volume', `${where}: ${message}`, error);
  });
  return epochInAnswer(line, where);
}

export function epochInAnswer(line: string, where: string): number {
  const [kind, gate = '', ...why] = line.split(' ');
  if (kind === 'ok' && /^\d{1,20}$/.test(gate)) return Number(gate);
  const detail = `${where}: ${kind === 'ok' ? 'its answer has no epoch' : why.join(' ')}`;
  throw new CodedError(kind === 'refused' ? 'ownership/refused' : 'preflight/volume', detail);
}

class Unanswered extends Error {}

/** Whether the gate hung up without an answer, as one before 0.3.0 does on a permit. */
export const isUnanswered = (error: unknown): boolean =>
  error instanceof CodedError && error.cause instanceof Unanswered;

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
    throw new Unanswered('it ended without an answer');
  } finally {
    clearTimeout(timer);
    socket.destroy();
  }
}
