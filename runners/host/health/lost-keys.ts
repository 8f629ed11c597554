/**
 * Finds encrypted VMs whose key the ledger cannot give again, as after a rebuild without a backup.
 * They run on, so nothing else would show it before a reboot of the host loses the key for good.
 */
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import { unknownKeyText } from '../../../contracts/ledger-group.ts';
import { isEncrypted, isLocked } from '../../hypervisor/encryption/vault.ts';
import { readKeyId } from '../../hypervisor/encryption/vm-keys.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';

/** A ledger can be restored while this runner lives, so no answer holds for ever. */
const answerHoldsMs = { known: 600_000, lost: 60_000, refused: 60_000 };

interface Answer {
  readonly key: keyof typeof answerHoldsMs;
  readonly atMs: number;
}

type Host = Pick<Hypervisor, 'names' | 'paths' | 'keys'>;

export class LostKeys {
  readonly #host: Host;
  #answers = new Map<VmName, Answer>();

  constructor(host: Host) {
    this.#host = host;
  }

  /** The advice comes first, because a report is cut at its end. */
  get problems(): readonly string[] {
    const lost = [...this.#answers].filter(([, { key }]) => key === 'lost').map(([vm]) => vm);
    const byAdvice = Map.groupBy(lost, (vm) => (isLocked(this.#host.paths(vm))
      ? 'restore a ledger that has it, or run `novacron restore VM --point latest --as NAME`'
      : 'migrate the VM live before this host reboots, or its disks are lost'));
    return [...byAdvice].map(([advice, vms]) =>
      `the ledger lacks a VM's key; ${advice}: ${vms.join(', ')}`).toSorted();
  }

  /** Asks the ledger about each VM whose answer is due. Without an answer, the last one stays. */
  async update(nowMs: number): Promise<void> {
    const answers = new Map<VmName, Answer>();
    for (const vm of await this.#host.names()) {
      if (!isEncrypted(this.#host.paths(vm))) continue;
      const last = this.#answers.get(vm);
      const key = last && nowMs < last.atMs + answerHoldsMs[last.key] ? null : await this.#ask(vm);
      const answer = key === null ? last : { key, atMs: nowMs };
      if (answer !== undefined) answers.set(vm, answer);
    }
    this.#answers = answers;
  }

  async #ask(vm: VmName): Promise<Answer['key'] | null> {
    try {
      await this.#host.keys.fetch(vm, await readKeyId(this.#host.paths(vm)));
      return 'known';
    } catch (error) {
      if (!(error instanceof CodedError) || error.code !== 'vm/locked') return null;
      return error.detail.includes(unknownKeyText) ? 'lost' : 'refused';
    }
  }
}
