/**
 * Keeps this host from running a protected VM that continues elsewhere (docs/design/replication.md,
 * "The returning host"). It holds back starts, watches for seals, and retires old copies.
 */
import { isDeepStrictEqual } from 'node:util';
import { CodedError } from '../../../contracts/failures.ts';
import { codedErrorOf } from '../../../contracts/foreign-errors.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { Protection } from '../../../contracts/recovery/protection.ts';
import { deletedSuccessor } from '../../../contracts/recovery/repository.ts';
import { followRenewals } from '../../../lib/repository/succession.ts';
import { withdrawPermit } from '../../edge/boot-permit.ts';
import { boottimeMs } from '../fencing/lease-keeper.ts';
import type { HostContext } from '../host-context.ts';
import { proposeUntilAnswered, readEntry } from '../migration/ledger-steps.ts';
import { VmMutex } from '../vm/vm-mutex.ts';
import { isReplaced, readCopy, writeCopy } from './copy-record.ts';
import type { CopyRecord } from './copy-record.ts';
import { WitnessLeases } from './witness-leases.ts';

/** A writer finds a seal by itself. This covers copies without one, such as stopped VMs. */
const pollEveryMs = 60_000;
const retryMs = 5_000;
const readMsMax = 10_000;

export class CopyGuard {
  readonly witness: WitnessLeases;
  readonly #context: HostContext;
  readonly #turns: VmMutex;
  readonly #salvage: (vm: VmName, record: CopyRecord) => Promise<void>;
  /** Not the VM's mutex: a start holds that while it waits for a lease that a seal has ended. */
  readonly #recordTurns = new VmMutex();
  readonly #entries = new Map<VmName, VmEntry | null>();
  /** The branch under which this runner has started a VM or seen it run. */
  readonly #cleared = new Map<VmName, string>();
  readonly #heads = new Map<VmName, { readonly branch: string; readonly sequence: number }>();
  readonly #dueAtMs = new Map<VmName, number>();
  readonly #tending = new Set<VmName>();

  constructor(
    context: HostContext, turns: VmMutex,
    salvage: (vm: VmName, record: CopyRecord) => Promise<void>,
  ) {
    this.#context = context;
    this.#turns = turns;
    this.#salvage = salvage;
    const { log, replication: { events } } = context;
    this.witness = new WitnessLeases(
      { log, boottimeMs, isSealed: (vm, history) => this.#isSealed(vm, history) });
    events.on('entry', (vm, entry) => {
      this.#entries.set(vm, entry);
      this.#inBackground(vm, async () => {
        await this.#follow(vm, entry);
        // A migration's target gets its lease ahead of the blackout.
        if (entry?.target === context.host) await this.witness.endsAtMs(entry);
      });
    });
    events.on('left', (vm) => {
      for (const map of [this.#entries, this.#cleared, this.#heads, this.#dueAtMs]) map.delete(vm);
      this.witness.forget(vm);
    });
    events.on('failure', (code, vm) => {
      if (code === 'replication/sealed') this.#inBackground(vm, () => this.recheck(vm));
    });
  }

  /** The entry that replication last saw. */
  entryOf(vm: VmName): VmEntry | null {
    return this.#entries.get(vm) ?? null;
  }

  record(vm: VmName): Promise<CopyRecord | null> {
    return readCopy(this.#context.hypervisor.paths(vm));
  }

  update(
    vm: VmName, change: (record: CopyRecord | null) => CopyRecord | null,
  ): Promise<CopyRecord | null> {
    return this.#recordTurns.take(vm, async () => {
      const before = await this.record(vm);
      const after = change(before);
      const paths = this.#context.hypervisor.paths(vm);
      if (!isDeepStrictEqual(before, after)) await writeCopy(paths, after);
      return after;
    });
  }

  #inBackground(vm: VmName, work: () => Promise<unknown>): void {
    work().catch((error: unknown) => this.#context.log.warn(
      { vm, error: String(error) }, 'checking or retiring a copy failed and will be retried'));
  }

  /** Brings the record in line with the ledger, and returns it. */
  async #follow(vm: VmName, entry: VmEntry | null): Promise<CopyRecord | null> {
    const record = await this.update(vm, (known) => {
      const isOurs = entry?.owner === this.#context.host && entry.ceded === undefined;
      if (!isOurs || (known !== null
        && (known.state !== 'current' || known.epoch > entry.epoch || isReplaced(known, entry)))) {
        return known;
      }
      const { epoch, protection } = entry;
      return protection === undefined ? null
        : { version: 1, epoch, protection, state: 'current', point: known?.point ?? null };
    });
    return record?.state === 'current' && isReplaced(record, entry)
      ? this.#abandon(vm, record.protection.branch) : record;
  }

  async #isSealed(vm: VmName, { repository, id, branch }: Protection): Promise<boolean> {
    const head = this.#heads.get(vm);
    const from = head && head.branch === branch ? { fromSequence: head.sequence } : {};
    const store = (await this.#context.replication.openRepository(repository, id))
      .withSignal(AbortSignal.timeout(readMsMax));
    const { seal, ...last } = await followRenewals(store, { vm: id, branch, ...from });
    this.#heads.set(vm, last);
    // Nobody can recover a VM from a deleted branch.
    if (seal === null || seal.successor === deletedSuccessor) return false;
    await this.#abandon(vm, branch);
    return true;
  }

  /** Looks for a seal now. */
  async recheck(vm: VmName): Promise<void> {
    this.#dueAtMs.delete(vm);
    const record = await this.record(vm);
    if (record?.state === 'current') await this.#isSealed(vm, record.protection);
  }

  /** Ends the copy if it is of that branch. Needs neither the ledger nor the store. */
  async #abandon(vm: VmName, branch: string): Promise<CopyRecord | null> {
    const record = await this.record(vm);
    if (record?.protection.branch !== branch || record.state !== 'current') return record;
    this.#context.log.error({ vm, branch }, 'the VM was recovered elsewhere; this copy is ended');
    this.#dueAtMs.delete(vm);
    // A full disk must not keep the VM running.
    return this.update(vm, () => ({ ...record, state: 'old', point: null }))
      .finally(() => this.#kill(vm));
  }

  async #kill(vm: VmName): Promise<void> {
    this.#cleared.delete(vm);
    await this.#context.noteEnded(vm, true).finally(async () => {
      await this.#context.forgetGates(vm);
      await this.#context.hypervisor.killVm(vm);
    });
  }

  /** Before a cold start. Failure: recovery/held, or ownership/refused for an old copy. */
  async admit(entry: VmEntry): Promise<void> {
    const { vm, protection, spec, lastStarted, recovery } = entry;
    const record = await this.#follow(vm, entry);
    const isOld = new CodedError('ownership/refused', `this copy of ${vm} is out of date`);
    if (record !== null && record.state !== 'current') throw isOld;
    if (protection === undefined || this.#cleared.get(vm) === protection.branch) return;
    // Nobody recovers an autonomous VM on the word that its host is off.
    if (spec.autonomy === 'local' && !(recovery !== undefined && lastStarted === 0)) return;
    const isLost = await this.#context.replication.confirm(entry)
      .then((outcome) => outcome === 'sealed' && this.#isSealed(vm, protection))
      .catch((error: unknown) => {
        throw new CodedError('recovery/held', codedErrorOf(error).message, error);
      });
    if (isLost) throw isOld;
    this.#cleared.set(vm, protection.branch);
  }

  /** Before the files of a VM that another host owns are removed. Failure: recovery/old-copy. */
  async requireSaved(vm: VmName): Promise<void> {
    if (await this.record(vm) === null) return;
    const record = await this.#follow(vm, await readEntry(this.#context.world, vm));
    if (record?.state === 'old') throw new CodedError('recovery/old-copy', vm);
  }

  /** One round of background work for a VM, if it is due. */
  tend(vm: VmName, isRunning: boolean): void {
    const branch = this.entryOf(vm)?.protection?.branch;
    if (isRunning && branch !== undefined) this.#cleared.set(vm, branch);
    if (this.#tending.has(vm) || performance.now() < (this.#dueAtMs.get(vm) ?? 0)) return;
    this.#tending.add(vm);
    this.#inBackground(vm, async () => {
      let waitMs = retryMs;
      try {
        if (this.#entries.has(vm)) await this.#follow(vm, this.entryOf(vm));
        await this.recheck(vm);
        const record = await this.record(vm);
        if (record?.state === 'old') await this.#retire(vm, record);
        waitMs = pollEveryMs;
      } finally {
        this.#dueAtMs.set(vm, performance.now() + waitMs);
        this.#tending.delete(vm);
      }
    });
  }

  async #retire(vm: VmName, record: CopyRecord): Promise<void> {
    const { host, hypervisor, world } = this.#context;
    await this.#kill(vm);
    const entry = await readEntry(world, vm);
    if (entry?.owner === host && !isReplaced(record, entry)) {
      const verdict = await proposeUntilAnswered(
        world, [{ kind: 'cede', vm, epoch: entry.epoch, reason: 'recovered elsewhere' }]);
      if (!verdict.accepted) throw new CodedError(verdict.code, verdict.reason);
    }
    // A start that was under way has failed or finished by now.
    await this.#turns.take(vm, async () => {
      await withdrawPermit(hypervisor.paths(vm));
      await this.#kill(vm);
    });
    await this.#salvage(vm, record);
    await this.update(vm, (known) => known && { ...known, state: 'saved' });
  }
}
