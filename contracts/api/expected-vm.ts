/**
 * Workflows and their steps find a VM by its name, which a later VM can take. So a request that was
 * authorised for one VM carries that VM's identity, and treats any other VM of the name as absent.
 */
import { CodedError } from '../failures.ts';
import type { Ledger, VmEntry } from '../ownership.ts';

export interface ExpectedVm {
  readonly vm: string;
  readonly project: string | null;
  /** As in the VM's entry, or 0. Absent if the request creates the VM. */
  readonly createdAtMs?: number;
}

export const identityOf = ({ vm, spec, createdAtMs = 0 }: VmEntry): ExpectedVm =>
  ({ vm, project: spec.project ?? null, createdAtMs });

/** It travels in the second argument of a workflow or activity, which an older worker ignores. */
export const withExpectedVm = (
  [input, options]: readonly unknown[], expectedVm: ExpectedVm,
): unknown[] => [input, { ...options as object | undefined, expectedVm }];

export const expectedVmIn = (options: unknown): ExpectedVm | undefined =>
  (options as { readonly expectedVm?: ExpectedVm } | null | undefined)?.expectedVm;

export const isAnother = (entry: VmEntry, { vm, project, createdAtMs }: ExpectedVm): boolean =>
  entry.vm === vm && ((entry.spec.project ?? null) !== project
    || (createdAtMs !== undefined && (entry.createdAtMs ?? 0) !== createdAtMs));

/**
 * A view of the ledger that hides another VM of the expected name. Most events carry the epoch of
 * such a read, which a later VM never has; the two that carry none are checked here.
 */
export function expectingVm<View extends Pick<Ledger, 'readVm' | 'propose'>>(
  ledger: View, expectation: () => ExpectedVm | undefined,
): View {
  const readVm: Ledger['readVm'] = async (vm) => {
    const [expected, entry] = [expectation(), await ledger.readVm(vm)];
    return entry !== null && expected !== undefined && isAnother(entry, expected) ? null : entry;
  };
  const propose: Ledger['propose'] = async (events) => {
    for (const event of events) {
      if (event.kind !== 'defer' && event.kind !== 'label-vm') continue;
      if (event.vm === expectation()?.vm && await readVm(event.vm) === null) {
        throw new CodedError('vm/unknown', event.vm);
      }
    }
    return ledger.propose(events);
  };
  return Object.assign(Object.create(ledger) as View, { readVm, propose });
}
