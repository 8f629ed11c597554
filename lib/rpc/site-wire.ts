/**
 * Messages between a site replica and its clients in the same site. Each is one JSON frame
 * (frames.ts); requests may be pipelined.
 *
 *     client  {version, id, op, …}        id: chosen by the client, unique while open
 *     server  {version, id, answer}       or  {version, id, error: {code, detail}}
 */
import { z } from 'zod';
import { wireFailure } from './wire-failure.ts';

export const siteWireVersion = 1;

const base = { version: z.literal(siteWireVersion), id: z.int().min(0) };

export const siteClientMessage = z.discriminatedUnion('op', [
  /** Submits an event to the group; returns a SiteOutcome. */
  z.strictObject({ ...base, op: z.literal('ask'), event: z.unknown() }),
  /** Attests that the VM is paused here and fully sent; returns this site's signature. */
  z.strictObject({ ...base, op: z.literal('quiesced'), handOver: z.unknown() }),
  /** Returns the SiteLapse of another site; null while its lease may still be valid. */
  z.strictObject({ ...base, op: z.literal('lapse'), site: z.string().max(40) }),
  /** Returns a SiteGroupView: this site's view of the group and of the other sites. */
  z.strictObject({ ...base, op: z.literal('look') }),
]);
export type SiteClientMessage = z.infer<typeof siteClientMessage>;

export const siteServerMessage = z.union([
  z.strictObject({ ...base, answer: z.unknown() }),
  z.strictObject({ ...base, error: wireFailure }),
]);
