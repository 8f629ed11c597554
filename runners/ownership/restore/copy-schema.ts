/** Parser of the copies that a host reports to a restored ledger. */
import { z } from 'zod';
import { cloudMoveRequest, cloudResidence } from '../../../contracts/cloud/ownership.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmCopy } from '../../../contracts/ledger/restore.ts';
import { protection } from '../../../contracts/recovery/protection.ts';
import { vmSpec } from '../../../contracts/runner.ts';
import { eventFields } from '../event-schema.ts';

const { vm, host, migration, incarnation, count, transferRecord } = eventFields;

/** Loose, because a host passes on whatever fields a ledger has given it. */
const entry = z.looseObject({
  version: z.literal(1), vm, phase: z.enum(['absent', 'owned', 'preparing', 'unsettled']),
  epoch: count, lastStarted: count, startedBefore: count, startedBy: incarnation.nullable(),
  owner: host.nullable(), previous: host.nullable(), target: host.nullable(),
  diskHolder: host.nullable(), migration: migration.nullable(),
  quiesced: transferRecord.nullable(), ready: transferRecord.nullable(),
  postCopyAllowed: z.boolean(), commitDelegated: z.boolean(),
  desired: z.enum(['running', 'stopped']), spec: vmSpec, protection: protection.optional(),
  cloud: cloudResidence.optional(),
  cloudMove: z.looseObject({ ...cloudMoveRequest.shape, from: cloudMoveRequest.shape.to })
    .optional(),
  cause: z.string(), changedAtMs: z.number(), createdAtMs: z.number().optional(),
});

const copy = z.strictObject({
  vm,
  seen: z.strictObject({ entry, position: z.strictObject({ timeline: count, index: count }) })
    .nullable(),
  files: z.strictObject({
    imageStamp: count.nullable(), incarnation: incarnation.nullable(), createdAtMs: z.number(),
    isRunning: z.boolean(), spec: vmSpec.optional(),
  }).nullable(),
}).refine(({ vm: name, seen, files }) => [seen?.entry.vm, seen?.entry.spec.name, files?.spec?.name]
  .every((one) => one === undefined || one === name), 'it describes another VM');

/** Returns the value as it came, since parsing would add defaults to a spec. */
export function parseCopy(value: unknown): VmCopy {
  const { error } = copy.safeParse(value);
  if (error === undefined) return value as VmCopy;
  throw new CodedError('input/invalid', `a reported VM: ${z.prettifyError(error).slice(0, 300)}`);
}
