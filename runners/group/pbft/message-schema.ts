/**
 * PBFT wire format: a version, then JSON of exactly the shape in messages.ts. Anything else is
 * rejected here; the engine checks signatures.
 */
import { z } from 'zod';
import { FrameError } from '../../../lib/rpc/frames.ts';
import type { RelayedStatement } from '../defence/detector.ts';
import type { PbftSettings } from './limits.ts';
import { pbftLimits } from './limits.ts';
import type { PbftMessage } from './messages.ts';
import type { LapseVote, OutcomeVote } from './outcomes.ts';

export type GroupMessage = PbftMessage | OutcomeVote | LapseVote | RelayedStatement;

/**
 * Increment on every change to the messages or to the results or state of
 * ../sites/site-ownership.ts. A site that is upgraded first is then ignored instead of being taken
 * for Byzantine.
 */
export const groupVersion = 2;

/** Judges the length before the items: a long list of wrong ones would make as many complaints. */
const list = <T extends z.ZodType>(item: T, { max }: { readonly max: number }) =>
  z.custom<unknown[]>((value) => Array.isArray(value) && value.length <= max).pipe(z.array(item));

const count = z.int().min(0);
/** SHA-256, hex. */
const digest = z.string().regex(/^[0-9a-f]{64}$/);
/** Ed25519, base64. */
const signature = z.string().regex(/^[A-Za-z0-9+/]{86}==$/);
/** Printable, so that JSON at most doubles it. */
const printable = z.string().regex(/^[ -~]*$/);
const words = printable.max(pbftLimits.operationLengthMax);

function schemaFor(
  { memberCount, windowSize }: Pick<PbftSettings, 'memberCount' | 'windowSize'>,
): z.ZodType<GroupMessage> {
  const signed = { member: count.max(memberCount - 1), signature };
  const signatures = list(z.strictObject(signed), { max: memberCount });
  const request = z.strictObject({
    client: count.max(memberCount * pbftLimits.clientCountPerMember - 1), number: count,
    operation: words, signature,
  });
  const ballot = {
    phase: z.enum(['prepare', 'commit']), view: count, sequence: count, digest,
  };
  const proof = {
    certificate: z.strictObject({ ...ballot, signatures }), request: request.nullable(),
  };
  const era = z.strictObject({
    after: count, view: count, voters: list(signed.member, { max: memberCount }) });
  // The present one and the next.
  const state = { sequence: count, digest, eras: list(era, { max: 2 }).exactOptional() };
  const checkpoint = z.strictObject({ ...state, signatures });
  const viewChange = z.strictObject({
    kind: z.literal('view-change'), view: count, stable: checkpoint,
    prepared: list(z.strictObject(proof), { max: windowSize }), ...signed,
  });
  return z.discriminatedUnion('kind', [
    z.strictObject({ kind: z.literal('request'), request }),
    z.strictObject({
      kind: z.literal('pre-prepare'), view: count, sequence: count, request: request.nullable(),
      signature,
    }),
    z.strictObject({ kind: z.literal('vote'), ...ballot, ...signed }),
    z.strictObject({ kind: z.literal('checkpoint'), ...state, ...signed }),
    viewChange,
    z.strictObject({
      kind: z.literal('new-view'), view: count, signature,
      viewChanges: list(viewChange, { max: memberCount }),
      votes: list(signature, { max: windowSize }),
    }),
    z.strictObject({
      kind: z.literal('status'), view: count, changing: z.boolean(), executed: count,
      stable: count, asks: count.max(memberCount - 1), ...signed,
    }),
    z.strictObject({ kind: z.literal('decided'), ...proof }),
    z.strictObject({
      kind: z.literal('state'), certificate: checkpoint, snapshot: z.string(),
      succession: list(checkpoint, { max: pbftLimits.eraCountMax }).exactOptional(),
    }),
    z.strictObject({
      kind: z.literal('outcome'), sequence: count, digest, result: words, ...signed,
    }),
    z.strictObject({
      kind: z.literal('lapse'), site: count.max(memberCount - 1), lease: count, ...signed,
    }),
    z.strictObject({
      kind: z.literal('shown'),
      // One answer of each, and the one that began it.
      words: list(z.strictObject({
        ...signed, text: printable.max(pbftLimits.signedTextLengthMax),
      }), { max: memberCount + 1 }),
    }),
  ]);
}

export const encodeMessage = (message: GroupMessage): Buffer =>
  Buffer.concat([Buffer.of(groupVersion), Buffer.from(JSON.stringify(message))]);

/** Reads what `encodeMessage` makes; anything else is a FrameError, whatever it is. */
export function messageReader(
  settings: Pick<PbftSettings, 'memberCount' | 'windowSize'>,
): (frame: Buffer) => GroupMessage {
  const schema = schemaFor(settings);
  return (frame) => {
    if (frame[0] !== groupVersion) throw new FrameError(`not version ${groupVersion}`);
    let value: unknown;
    try {
      value = JSON.parse(frame.toString('utf8', 1));
    } catch (cause) {
      throw new FrameError('not JSON', { cause });
    }
    const parsed = schema.safeParse(value);
    if (parsed.success) return parsed.data;
    const [issue] = parsed.error.issues;
    throw new FrameError(`${issue?.path.join('.').slice(0, 100)}: ${issue?.code}`);
  };
}
