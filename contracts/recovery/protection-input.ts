/** Parsers for the input of the protection workflows; see ../workflow-input.ts. */
import { z } from 'zod';
import { fromText, nameField } from '../input/fields.ts';
import { durationPattern } from '../input/written-forms.ts';
import { limits } from '../limits.ts';
import { parseDurationMs } from '../units.ts';
import { parser } from '../workflow-input.ts';
import type { RunContext } from '../workflow-input.ts';
import { fencingModes, protectionLimits } from './protection.ts';
import type {
  ProtectionSettings, ProtectVmInput, UnprotectVmInput, VmRequest,
} from './protection.ts';

const vm = nameField(40, 'db');
const fromNone = fromText((text) => (text === 'none' ? null : text), /^none$/);
const orNone = <Schema extends z.ZodType>(schema: Schema) =>
  z.preprocess(fromNone, schema.nullable()).optional();
const interval = orNone(z.preprocess(
  fromText((text) => parseDurationMs(text, 's'), durationPattern),
  z.int('a time from 1s to 30 days, e.g. "5s", or "none"')
    .min(protectionLimits.rpoMsMin).max(protectionLimits.intervalMsMax)));
const disks = z.array(nameField(40, 'swap')).max(limits.diskCountMax)
  .transform((names) => (names.join() === 'none' ? [] : names));

/** A key without a unit is a shorter spelling of the key with one. */
export const protectionFields = {
  repository: nameField(30, 'offsite').optional(),
  rpoMs: interval,
  rpo: interval,
  fencing: z.enum(fencingModes).optional(),
  group: orNone(nameField(40, 'shop')),
  applicationConsistentEveryMs: interval,
  applicationConsistentEvery: interval,
  excludedDisks: disks.optional(),
};

type Flat = Omit<ProtectVmInput, 'settings'> & z.infer<z.ZodObject<typeof protectionFields>>;
const parseFlat = parser<Flat>('protectVm', ['wait'], () => ({
  vm, wait: z.boolean().default(true), fullCopy: z.boolean().default(false), ...protectionFields,
}));

/** The settings that are given, under their stored names. */
export function settingsOf(
  input: z.infer<z.ZodObject<typeof protectionFields>>,
): Partial<ProtectionSettings> {
  const { repository, fencing, group, excludedDisks, rpo = input.rpoMs } = input;
  const { applicationConsistentEvery: every = input.applicationConsistentEveryMs } = input;
  const given = Object.entries(
    { repository, fencing, group, excludedDisks, rpoMs: rpo, applicationConsistentEveryMs: every },
  ).filter(([, value]) => value !== undefined);
  return Object.fromEntries(given);
}

export function parseProtectVmInput(raw: unknown, context: RunContext): ProtectVmInput {
  const input = parseFlat(raw, context);
  return { ...input, settings: settingsOf(input) };
}

export const parseUnprotectVmInput = parser<UnprotectVmInput>(
  'unprotectVm', [], () => ({ vm, force: z.boolean().default(false) }));
export const parseBackupVmInput = parser<VmRequest>('backupVm', [], () => ({ vm }));
