/** Keeps a host step that has waited from acting on a later VM of the same name. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { isAnother, type ExpectedVm } from '../contracts/api/expected-vm.ts';
import { CodedError } from '../contracts/failures.ts';
import type { VmEntry } from '../contracts/ownership.ts';

const runningStep = new AsyncLocalStorage<{ expected: ExpectedVm | null }>();

export async function whileExpecting<Result>(
  expected: ExpectedVm, step: () => Promise<Result>,
): Promise<Result> {
  const scope: { expected: ExpectedVm | null } = { expected };
  try {
    return await runningStep.run(scope, step);
  } finally {
    // Timers and sockets that the step opened inherit its scope, and may serve a later VM.
    scope.expected = null;
  }
}

/** A VM without an entry passes, because its files are yet to be removed. Failure: vm/unknown. */
export function requireExpectedVm(entry: VmEntry | null): void {
  const expected = runningStep.getStore()?.expected ?? null;
  if (entry === null || expected === null || !isAnother(entry, expected)) return;
  throw new CodedError('vm/unknown', `${entry.vm} was deleted, and another VM has its name`);
}
