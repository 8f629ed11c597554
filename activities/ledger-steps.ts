/** Ledger access for the control activities; refusals are thrown as coded failures. */
import { CodedError } from '../contracts/failures.ts';
import type { HostName, VmName } from '../contracts/identity.ts';
import { refuseLibvirtVm } from '../contracts/libvirt/residence.ts';
import type { Ledger, LedgerEvent, Refusal, Verdict, VmEntry } from '../contracts/ownership.ts';
import type { VmLocation } from '../contracts/vm-lifecycle.ts';

/** A migration of the VM is open in the ledger. */
export const isOpen = (entry: VmEntry): boolean =>
  entry.phase === 'preparing' || entry.phase === 'unsettled';

export const isAtOtherSite = ({ owner, site }: VmEntry): boolean =>
  owner === null && site !== undefined;

export function refusalError(refusal: Refusal): CodedError {
  return new CodedError(refusal.code, refusal.reason);
}

/** Reads and proposals that every step of the control worker is made of. */
export class LedgerSteps {
  readonly #ledger: Ledger;

  constructor(ledger: Ledger) {
    this.#ledger = ledger;
  }

  async proposeOne(event: LedgerEvent): Promise<Verdict> {
    const [verdict] = await this.#ledger.propose([event]);
    if (verdict === undefined) {
      throw new CodedError('ownership/unreachable', `no answer to ${event.kind}`);
    }
    return verdict;
  }

  /**
   * Like `proposeOne`, for events that must be decided: a full ledger disk is reported as
   * retryable.
   */
  async decideOne(event: LedgerEvent): Promise<Verdict> {
    try {
      return await this.proposeOne(event);
    } catch (error) {
      if (!(error instanceof CodedError && error.code === 'disk/full')) throw error;
      throw new CodedError('ownership/unreachable', error.detail, error);
    }
  }

  async entry(vm: VmName): Promise<VmEntry> {
    const entry = await this.#ledger.readVm(vm);
    if (entry === null || entry.phase === 'absent') throw new CodedError('vm/unknown', vm);
    return entry;
  }

  owner(entry: VmEntry): HostName {
    refuseLibvirtVm(entry);
    if (entry.owner === null && entry.cloud !== undefined) {
      throw new CodedError('vm/in-cloud', `${entry.vm} is in ${entry.cloud.cloud}`);
    }
    if (entry.owner !== null) return entry.owner;
    // Not vm/at-other-site: released programs take this code, and its 404, as "not here".
    throw new CodedError('vm/unknown',
      `${entry.vm} ${isAtOtherSite(entry) ? 'is not at this site' : 'has no owner'}`);
  }

  location(entry: VmEntry): VmLocation {
    return {
      host: this.owner(entry),
      epoch: entry.epoch,
      desired: entry.desired,
      inMigration: isOpen(entry),
      createdAtMs: entry.createdAtMs ?? 0,
      ...(entry.spec.project && { project: entry.spec.project }),
    };
  }

  /** The entry after an accepted event; throws the refusal. */
  async accepted(vm: VmName, event: LedgerEvent): Promise<VmEntry> {
    const verdict = await this.proposeOne(event);
    if (!verdict.accepted) throw refusalError(verdict);
    return verdict.entry ?? this.entry(vm);
  }
}

/** Whether the ledger holds a cloud move that no workflow will end. */
export const hasAbandonedMove = async (
  { cloudMove }: VmEntry, isWorkflowRunning: (workflowId: string) => Promise<boolean>,
): Promise<boolean> => cloudMove !== undefined && !await isWorkflowRunning(cloudMove.migration);
