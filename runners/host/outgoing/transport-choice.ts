/**
 * Chooses between TCP and QUIC. TCP costs far less CPU, so QUIC is used only if TCP is blocked or
 * QUIC carries clearly more. route.ts does the probing.
 */
import type { Transport, TransportReport } from '../../../contracts/migration/transport.ts';
import type { SourceSnapshot } from '../../data-plane/sessions.ts';

/** TCP's first chance, and its second, in which a lost SYN is sent again, ms. */
const [firstTryMs, secondTryMs] = [1_000, 3_500];
/** A path that loses this part of its packets is worth a comparison. */
const lostPartMin = 0.03;
/** TCP is watched for so long before, ms. */
const watchedMsMin = 8_000;
/** Comparing and changing over take some seconds: a move with less to go stays as it is. */
const secondsLeftMin = 20;
/** QUIC has to carry so many times what TCP does. */
const gainMin = 1.3;

export const byDefault: TransportReport = { name: 'tcp', reason: 'default' };

export interface Probes {
  tcpAnswers(timeoutMs: number): Promise<boolean>;
  quicAnswers(): Promise<boolean>;
}

/** The transport that gets through, the `measured` one if it does; null when none does. */
export async function reachingTransport(
  probes: Probes, measured: TransportReport | null,
): Promise<TransportReport | null> {
  if (measured?.name === 'quic' && await probes.quicAnswers()) return measured;
  const tcp = measured?.name === 'tcp' ? measured : byDefault;
  if (await probes.tcpAnswers(firstTryMs)) return tcp;
  if (!await probes.quicAnswers()) return null;
  // The whole link may have been away a moment ago.
  return await probes.tcpAnswers(secondTryMs) ? tcp : { name: 'quic', reason: 'tcp-blocked' };
}

/** One sample of a migration over TCP. */
export interface LinkSample extends Pick<SourceSnapshot, 'bytesOnWire'> {
  readonly atMs: number;
  readonly lostPart: number;
  /** Of memory and disks, as the guest has them. */
  readonly bytesLeft: number;
}

/** Returns TCP's recent rate in bytes per second if QUIC is worth comparing, else null. Pure. */
export function lossyRate(looks: readonly LinkSample[]): number | null {
  const last = looks.at(-1);
  if (last === undefined) return null;
  const first = looks.findLast(({ atMs }) => last.atMs - atMs >= watchedMsMin);
  if (first === undefined) return null;
  const lately = looks.slice(looks.indexOf(first));
  const isLossy = lately.filter((look) => look.lostPart >= lostPartMin).length > lately.length / 2;
  const rate = (last.bytesOnWire - first.bytesOnWire) / (last.atMs - first.atMs) * 1e3;
  return isLossy && rate > 0 && last.bytesLeft > rate * secondsLeftMin ? Math.round(rate) : null;
}

/** Pure. */
export const fasterTransport = (bytesPerSecond: Record<Transport, number>): TransportReport => ({
  name: bytesPerSecond.quic >= bytesPerSecond.tcp * gainMin ? 'quic' : 'tcp',
  reason: 'measured', bytesPerSecond,
});
