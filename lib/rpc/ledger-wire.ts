/**
 * Messages between the ledger and its clients, each in one JSON frame (frames.ts).
 *
 *     client  {version, id, op, …}          id: chosen by the client, unique while open
 *     server  {version, id, items, more}    one or more; `more` false ends the response
 *             {version, id, error: {code, detail}}
 *
 * Requests may be pipelined, and responses come in any order. A watch sends the current entry, then
 * each change, with `more` true, until the client sends `stop`. A ledger that is older than its
 * client rejects unknown requests with `ownership/outdated`.
 */
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { firewallQueryCountMax } from '../../contracts/firewall/rules.ts';
import { hostProblems } from '../../contracts/host-health.ts';
import { permitQueryCountMax } from '../../contracts/guest/volume-permit.ts';
import { reconcileNameCountMax } from '../../contracts/ledger/restore.ts';
import { namedVmCountMax } from '../../contracts/status/reports.ts';
import { vmKeyLimits } from '../../contracts/vm-index/query.ts';
import { wireFailure } from './wire-failure.ts';

export const wireVersion = 1;
/** Items are packed into frames up to this size; the rest of the limit is for one large item. */
export const packedBytesMax = 64 * 1024;

const base = { version: z.literal(wireVersion), id: z.int().min(0) };
const name = z.string().max(200);

const names = z.array(name).max(reconcileNameCountMax).readonly();
const position = z.strictObject({
  timeline: z.int().min(0), index: z.int().min(0), signature: z.string().max(256),
  certificate: z.string().max(8_192),
});
/** It repeats the certificate only when that has changed. */
const wirePosition = position.partial({ certificate: true });
export type WirePosition = z.infer<typeof wirePosition>;

export const clientMessage = z.discriminatedUnion('op', [
  z.strictObject({ ...base, op: z.literal('propose'), events: z.unknown() }),
  z.strictObject({ ...base, op: z.literal('read-vm'), vm: name }),
  z.strictObject({
    ...base, op: z.literal('read-vm-key'), vm: name, keyId: z.string().max(100).optional() }),
  z.strictObject({ ...base, op: z.literal('list-vms') }),
  z.strictObject({
    ...base, op: z.literal('select-vms'), form: z.enum(['whole', 'summary']),
    keys: z.array(z.string().max(vmKeyLimits.lengthMax)).max(vmKeyLimits.countMax).optional(),
  }),
  z.strictObject({ ...base, op: z.literal('list-hosts') }),
  z.strictObject({ ...base, op: z.literal('list-host-loads') }),
  z.strictObject({ ...base, op: z.literal('list-heartbeats') }),
  /** For release 0.2.0, which would print key shares as settings. So it leaves them out. */
  z.strictObject({ ...base, op: z.literal('list-repositories') }),
  z.strictObject({ ...base, op: z.literal('read-repositories'), vm: name.optional() }),
  z.strictObject({ ...base, op: z.literal('list-projects') }),
  /** The response is the kind's revision followed by its records. */
  z.strictObject({
    ...base, op: z.literal('read-records'), of: z.string(), name: z.string().optional(),
    unlessRevision: name.optional(),
  }),
  z.strictObject({ ...base, op: z.literal('migration-end'), migration: name }),
  z.strictObject({ ...base, op: z.literal('read-group') }),
  z.strictObject({ ...base, op: z.literal('transfer-lead'), to: z.int().min(1) }),
  /** The response is a manifest and the file in parts; see ledger-backup.ts. */
  z.strictObject({ ...base, op: z.literal('take-backup') }),
  z.strictObject({ ...base, op: z.literal('prove-owner'), vm: name }),
  z.strictObject({
    ...base, op: z.literal('change-members'), voters: z.array(z.int().min(1)).min(1).max(7),
  }),
  z.strictObject({
    ...base, op: z.literal('volume-permits'),
    queries: z.array(z.strictObject({ vm: name, known: name.nullable() })).max(permitQueryCountMax),
  }),
  /** The response is JSON text in pieces. */
  z.strictObject({
    ...base, op: z.literal('read-firewalls'), queries:
      z.array(z.strictObject({ vm: name, known: name.nullable() })).max(firewallQueryCountMax),
  }),
  /** Lists of revoked certificates, packed as revocation.ts does. */
  z.strictObject({ ...base, op: z.literal('publish-revocations'), list: z.string() }),
  z.strictObject({ ...base, op: z.literal('newer-revocations'), thanMs: z.number() }),
  /** The response is empty, or a log position followed by the entries of the host's VMs. */
  z.strictObject({ ...base, op: z.literal('poll-host'), after: z.int().nullable() }),
  /** The response is the ledger's time of day. */
  z.strictObject({ ...base, op: z.literal('report-health'), problems: hostProblems }),
  /** Parsed later, so that a bad report does not end the connection that renews leases. */
  z.strictObject({ ...base, op: z.literal('report-status'), report: z.unknown() }),
  z.strictObject({
    ...base, op: z.literal('read-reports'),
    kind: z.enum(['replication', 'gossip', 'worker', 'health', 'trouble', 'cpu']),
    vms: z.array(name).max(namedVmCountMax).readonly().optional(),
  }),
  z.strictObject({ ...base, op: z.literal('read-journal'), host: name }),
  /** A host's first request. The response is a `Greeting`, and later ones carry `position`. */
  z.strictObject({ ...base, op: z.literal('greet'), position: position.nullable() }),
  /** The response is the names of the host's VMs that are held. */
  z.strictObject({
    ...base, op: z.literal('report-copies'), copies: z.array(z.unknown()), isLast: z.boolean() }),
  z.strictObject({
    ...base, op: z.literal('reconcile'), without: names, forget: names,
    keep: z.array(z.strictObject({ vm: name, host: name })).max(reconcileNameCountMax).readonly(),
  }),
  z.strictObject({ ...base, op: z.literal('watch-vm'), vm: name }),
  /** Ends the watch with this id; has no response. */
  z.strictObject({ ...base, op: z.literal('stop') }),
]);
export type ClientMessage = z.infer<typeof clientMessage>;
export type WithoutEnvelope<T> = T extends unknown ? Omit<T, 'version' | 'id'> : never;
/** A request before it gets its version and id. */
export type ClientRequest = WithoutEnvelope<ClientMessage>;

const question = z.looseObject({ ...base, op: name });
type Question = z.infer<typeof question>;
const knownQuestions = new Set<string>(clientMessage.options.map(({ shape }) => shape.op.value));

/** Returns a request of a newer client whose `op` is unknown; null for anything else. */
export function unknownQuestion(value: unknown): Question | null {
  const { success, data } = question.safeParse(value);
  return success && !knownQuestions.has(data.op) ? data : null;
}

const serverMessage = z.union([
  z.strictObject({
    ...base, items: z.array(z.unknown()), more: z.boolean(), position: wirePosition.optional() }),
  z.strictObject({ ...base, error: wireFailure }),
]);
export type ServerMessage = z.infer<typeof serverMessage>;

/** Parses a message of the ledger; throws `link/refused` if it is not of this version. */
export function parseServerMessage(value: unknown): ServerMessage {
  const parsed = serverMessage.safeParse(value);
  if (parsed.success) return parsed.data;
  throw new CodedError('link/refused', 'the ledger speaks another version of the protocol');
}
