/** Lifecycle commands for edge hosts: stored in the ledger, and followed there. */
import type { EdgeActivities } from '../contracts/edge/activities.ts';
import { isAbsent, isEdge } from '../contracts/edge/host.ts';
import { FinalError, isFailureCode } from '../contracts/failures.ts';
import type { HostName } from '../contracts/identity.ts';
import type { HostView, Ledger, VmEntry } from '../contracts/ownership.ts';
import type { VmLocation } from '../contracts/vm-lifecycle.ts';
import { LedgerSteps, refusalError } from './ledger-steps.ts';

/** Well within the timeout of a ledger step. */
const followMs = 4_000;

const hostOf = async (ledger: Ledger, name: HostName | null): Promise<HostView | undefined> =>
  (await ledger.listHosts()).find(({ facts }) => facts.name === name);

/** Marks a location that is on an edge host. */
export async function withEdgeMark(ledger: Ledger, location: VmLocation): Promise<VmLocation> {
  const host = await hostOf(ledger, location.host);
  return host !== undefined && isEdge(host.facts)
    ? { ...location, edge: { isAbsent: isAbsent(host) } } : location;
}

export const edgeSteps = (ledger: Ledger): EdgeActivities => ({
  deferCommand: async (input) => {
    const verdict = await new LedgerSteps(ledger).proposeOne({ kind: 'defer', ...input });
    if (!verdict.accepted) throw refusalError(verdict);
    return verdict.index;
  },
  followCommand: async ({ vm, index }) => {
    const isOpen = (entry: VmEntry | null): boolean =>
      entry?.pending?.index === index && entry.pending.failure === undefined;
    let entry = await ledger.readVm(vm);
    const host = await hostOf(ledger, entry?.owner ?? null);
    const isAway = host !== undefined && isAbsent(host);
    if (isOpen(entry) && !isAway) {
      for await (entry of ledger.watchVm(vm, AbortSignal.timeout(followMs))) {
        if (!isOpen(entry)) break;
      }
    }
    const { pending, epoch = 0, startedBy = null } = entry ?? {};
    if (pending === undefined) return { kind: 'applied', epoch, incarnation: startedBy };
    if (pending.index !== index || pending.failure === undefined) {
      return { kind: isAway || pending.index !== index ? 'left' : 'waiting', epoch };
    }
    const { code, detail } = pending.failure;
    throw new FinalError(isFailureCode(code) ? code : 'internal', detail);
  },
});
