/**
 * Authenticates gossip datagrams with a timestamp and a signature, so that a late replay is
 * rejected.
 *
 * ```text
 * u64 time of day, ms   packet, begins with the u32 number of its sender   64 signature
 * ```
 */
import { sign, verify } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { crdtLimits } from './crdt/limits.ts';

const timeBytes = 8;
const signatureBytes = 64;
/** Bytes that sealing adds to a datagram. */
export const sealBytes = timeBytes + signatureBytes;
/** So that no signature of a runner for something else is good here. */
const purpose = Buffer.from('novacron gossip 2\0');
/** A path takes less than a second; the rest is for clocks. */
const ageMsMax = crdtLimits.skewMsMax;

export function sealDatagram(
  datagram: Buffer, { key, nowMs }: { readonly key: KeyObject; readonly nowMs: number },
): Buffer {
  const time = Buffer.alloc(timeBytes);
  time.writeBigUInt64BE(BigInt(nowMs));
  const timed = Buffer.concat([time, datagram]);
  return Buffer.concat([timed, sign(null, Buffer.concat([purpose, timed]), key)]);
}

/**
 * Returns the original packet; null if it is stale, corrupt or from a sender unknown to `keyOf`.
 */
export function openDatagram(
  sealed: Buffer, { keyOf, nowMs }: {
    readonly keyOf: (runner: number) => KeyObject | undefined; readonly nowMs: number;
  },
): Buffer | null {
  const timed = sealed.subarray(0, -signatureBytes);
  if (timed.length < timeBytes + 4) return null;
  const key = keyOf(timed.readUInt32BE(timeBytes));
  const ageMs = nowMs - Number(timed.readBigUInt64BE());
  if (key === undefined || Math.abs(ageMs) > ageMsMax) return null;
  const signature = sealed.subarray(-signatureBytes);
  if (!verify(null, Buffer.concat([purpose, timed]), key, signature)) return null;
  return timed.subarray(timeBytes);
}
