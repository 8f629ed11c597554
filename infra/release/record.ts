/** The release record: the newest result of each step, and every failure with its cause. */
import { existsSync, readFileSync } from 'node:fs';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';

export const recordFile = 'docs/measurements/release.json';

const attempt = z.object({
  step: z.string(), source: z.string(), commit: z.string(), startedAt: z.iso.datetime(),
});

export const line = z.record(z.string(), z.unknown());
export type Line = z.infer<typeof line>;

const result = attempt.extend({
  outcome: z.enum(['passed', 'failed']), command: z.string(), seconds: z.number(),
  machine: z.string(),
  /** The JSON lines of the command's output that matter. */
  summaries: z.array(line),
});
export type Result = z.infer<typeof result>;

const failure = attempt.extend({
  problem: z.string(), evidence: z.string(), cause: z.string().nullable(),
});

const releaseRecord = z.object({
  version: z.literal(1),
  /** The source and the steps of the latest run. Pages need nothing but the record. */
  source: z.string(), steps: z.array(z.string()),
  /** By step, the digest that its result must carry. */
  sources: z.record(z.string(), z.string()),
  results: z.array(result), failures: z.array(failure),
});
export type ReleaseRecord = z.infer<typeof releaseRecord>;

export const emptyRecord: ReleaseRecord =
  { version: 1, source: '', steps: [], sources: {}, results: [], failures: [] };

/** Null if there is none. Failure: input/invalid. */
export function readRecord(path: string): ReleaseRecord | null {
  if (!existsSync(path)) return null;
  try {
    return releaseRecord.parse(JSON.parse(readFileSync(path, 'utf8')));
  } catch (error) {
    const reason = error instanceof z.ZodError ? z.prettifyError(error) : String(error);
    throw new CodedError('input/invalid', `${path} is damaged; restore it from git: ${reason}`);
  }
}

export const currentResult = (record: ReleaseRecord, step: string): Result | undefined =>
  record.results.find((one) => one.step === step && one.source === record.sources[step]);

/** `unexplained`: it has passed, but the cause of an earlier failure is not known. */
export const stepStates = ['passed', 'failed', 'unexplained', 'due'] as const;
export type StepState = (typeof stepStates)[number];

export function stateOf(record: ReleaseRecord, step: string): StepState {
  const outcome = currentResult(record, step)?.outcome ?? 'due';
  const isOpen = record.failures.some((one) => one.step === step && one.cause === null);
  return outcome === 'passed' && isOpen ? 'unexplained' : outcome;
}

/** A failure also counts if its step has been removed since. */
export const isProven = (record: ReleaseRecord): boolean => record.steps.length > 0
  && record.steps.every((step) => stateOf(record, step) === 'passed')
  && record.failures.every(({ cause }) => cause !== null);
