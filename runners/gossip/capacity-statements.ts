/**
 * A host's capacity statement, stored in its register and relayed by other hosts. It is signed, so
 * that no host can forge another's. This module verifies statements; callers transport them.
 */
import { sign, verify } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { promisify } from 'node:util';
import { z } from 'zod';
import type { GossipedCapacity, HostCapacity } from '../../contracts/host-capacity.ts';
import type { LWWMap } from './crdt/lww-map.ts';
import { registerDelta } from './crdt/lww-register.ts';
import type { Timestamp, Written } from './crdt/lww-register.ts';
import { publicKey } from '../ownership/signing.ts';

export const capacityLimits = {
  /** Hosts whose statements are kept: together they always fit one frame. */
  hostCountMax: 1_000,
  /** A signature and the capacity; later versions may add fields. */
  valueLengthMax: 160,
} as const;

/** Checked off the main thread, on which a VM may be waiting for its next step. */
const verifyAside = promisify(verify) as (
  algorithm: null, data: Buffer, key: KeyObject, signature: Buffer) => Promise<boolean>;

const capacitySchema = z.tuple([
  z.int().min(0), z.int().min(1).max(65_536), z.number().min(0).max(1e6),
]).rest(z.unknown());

const signedPart = ({ ms, turn, member }: Timestamp, room: string): Buffer =>
  Buffer.from(`novacron room 1\0${member} ${ms} ${turn} ${room}`);

/** `timestamp` is this host's. */
export function capacityStatement(
  room: HostCapacity,
    { timestamp, key }: { readonly timestamp: Timestamp; readonly key: KeyObject },
): Written {
  const { memoryFreeBytes, coreCount, load } = room;
  const text = JSON.stringify([memoryFreeBytes, coreCount, load]);
  const signature = sign(null, signedPart(timestamp, text), key).toString('base64url');
  return { timestamp, value: `${signature} ${text}` };
}

async function isSigned({ timestamp, value }: Written, pem: string): Promise<boolean> {
  const key = publicKey(pem);
  const [text = ''] = value.split(' ', 1);
  const signature = Buffer.from(text, 'base64url');
  // Written in another way it would be other words under the same timestamp.
  if (key === null || signature.toString('base64url') !== text) return false;
  return verifyAside(null, signedPart(timestamp, value.slice(text.length + 1)), key, signature);
}

/**
 * Filters relayed statements to those that are new here and signed by the host they describe, and
 * counts those already known. `keyOf` returns the key of a host that the ledger knows.
 */
export async function verifiedCapacities(
  words: readonly unknown[], { nowMs, known, keyOf }: {
    readonly nowMs: number; readonly known: LWWMap;
    readonly keyOf: (host: string) => string | undefined;
  },
): Promise<{ readonly news: readonly Written[]; readonly knownCount: number }> {
  const form = registerDelta(nowMs);
  const news: Written[] = [];
  let knownCount = 0;
  let placesLeft = capacityLimits.hostCountMax - known.size;
  for (const word of words.slice(0, capacityLimits.hostCountMax)) {
    const { data: written } = form.safeParse(word);
    if (written === undefined || written.value.length > capacityLimits.valueLengthMax) continue;
    const { member } = written.timestamp;
    const pem = keyOf(member);
    const isNew = known.get(member) === null;
    if (pem === undefined || (isNew && placesLeft === 0)) continue;
    if (!known.isNews(written)) {
      knownCount += 1;
      continue;
    }
    if (!await isSigned(written, pem)) continue;
    if (isNew) placesLeft -= 1;
    news.push(written);
  }
  return { news, knownCount };
}

/** Returns null without a statement from the host that this version can parse. */
export function gossipedCapacity(written: Written | null, nowMs: number): GossipedCapacity | null {
  if (written === null) return null;
  const { timestamp, value } = written;
  let room: unknown;
  try {
    room = JSON.parse(value.slice(value.indexOf(' ') + 1));
  } catch {
    return null;
  }
  const { data } = capacitySchema.safeParse(room);
  if (data === undefined) return null;
  const [memoryFreeBytes, coreCount, load] = data;
  const ageMs = Math.max(0, Math.round(nowMs - timestamp.ms));
  return { memoryFreeBytes, coreCount, load, ageMs };
}
