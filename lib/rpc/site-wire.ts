/**
 * Messages between a site's voice in the group of sites and its clients, who are of the same site.
 * Each in one JSON frame (json-frames.ts), pipelined.
 *
 *     client  {version, id, op, …}        id: a number of the client's choice, unique while open
 *     server  {version, id, answer}       or  {version, id, error: {code, detail}}
 */
import { z } from 'zod';

export const siteWireVersion = 1;

const base = { version: z.literal(siteWireVersion), id: z.int().min(0) };

export const siteClientMessage = z.discriminatedUnion('op', [
  /** Puts an event before the group; answers a SiteOutcome. */
  z.strictObject({ ...base, op: z.literal('ask'), event: z.unknown() }),
  /** The VM stands here, complete, for that site: answers this site's signature under it. */
  z.strictObject({ ...base, op: z.literal('quiesced'), handOver: z.unknown() }),
  /** Answers the SiteLapse of another site; null while its lease may last. */
  z.strictObject({ ...base, op: z.literal('lapse'), site: z.string().max(40) }),
  /** Answers a SiteGroupView: what this site knows of the group and thinks of the others. */
  z.strictObject({ ...base, op: z.literal('look') }),
]);
export type SiteClientMessage = z.infer<typeof siteClientMessage>;

export const siteServerMessage = z.union([
  z.strictObject({ ...base, answer: z.unknown() }),
  z.strictObject({ ...base, error: z.strictObject({ code: z.string(), detail: z.string() }) }),
]);
