/**
 * One life of a simulated runner. It keeps the host rules of docs/design/ownership.md and no more:
 * it acts on entries that are old by then, and asks to start whatever image it has, so that the
 * ledger's refusals are all that stands between it and a second copy.
 */
import type { KeyPairKeyObjectResult } from 'node:crypto';
import { incarnation } from '../../../contracts/identity.ts';
import type { HostName, MigrationId, VmName } from '../../../contracts/identity.ts';
import type { TransferRecord, VmEntry } from '../../../contracts/ownership.ts';
import { signDeclined, signTransferRecord } from '../../../runners/ownership/signing.ts';
import { bareFacts } from '../../bare-facts.ts';
import type { Random } from '../random.ts';
import type { Caller } from './caller.ts';
import type { Guest, Vmm } from './guest.ts';

const pollEveryMs = 150;
/** Of the VMMs that have come by a move, those that fail to run their first instruction. */
const failingShare = 0.15;

export interface HostOptions {
  readonly name: HostName;
  readonly keys: KeyPairKeyObjectResult;
  readonly caller: Caller;
  readonly nowMs: () => number;
  readonly random: Random;
  readonly guests: ReadonlyMap<VmName, Guest>;
}

interface Move {
  readonly vm: VmName;
  readonly migration: MigrationId;
  readonly epoch: number;
}

/** The open move of an entry, as events name it. */
export const moveOf = ({ vm, migration, epoch, phase }: VmEntry): Move | null =>
  (migration === null || phase === 'owned' ? null : { vm, migration, epoch });

export class Host {
  private readonly options: HostOptions;

  constructor(options: HostOptions) {
    this.options = options;
  }

  /** Until the runner crashes. */
  async run(): Promise<never> {
    const { name, keys, caller, guests } = this.options;
    const publicKeyPem = keys.publicKey.export({ type: 'spki', format: 'pem' }).toString();
    do await caller.pause(pollEveryMs);
    while (!await caller.propose({ kind: 'join-host', facts: bareFacts(name), publicKeyPem }));
    for (;;) {
      const entries = await caller.read();
      await Promise.all(entries.map((entry) => this.follow(entry, guests.get(entry.vm) as Guest)));
      await caller.pause(pollEveryMs);
    }
  }

  private async follow(entry: VmEntry, guest: Guest): Promise<void> {
    const { name, random } = this.options;
    const [move, vmm] = [moveOf(entry), guest.vmms.get(name)];
    if (entry.phase === 'preparing' && move !== null) {
      if (entry.owner === name) await this.send(move, guest);
      else if (entry.target === name) await this.receive(move, guest, entry.owner as HostName);
    } else if (entry.owner === name) {
      if (vmm?.isPaused === false && vmm.stamp === entry.epoch) await this.renew(entry, vmm);
      else await this.start(entry, guest);
    } else if (move === null && random.isHit(0.01)) {
      // Seldom: images that lie around are what a wrong start is made of.
      guest.vmms.delete(name);
    }
  }

  private async send(move: Move, guest: Guest): Promise<void> {
    const { name, caller } = this.options;
    const vmm = guest.vmms.get(name);
    if (vmm?.stamp !== move.epoch) {
      await caller.propose({ kind: 'abort', ...move, reason: 'there is no image to send' });
      return;
    }
    vmm.isPaused = true;
    vmm.migration = move.migration;
    await caller.propose({ kind: 'quiesced', ...move, record: this.attest(move, guest, vmm) });
  }

  private async receive(move: Move, guest: Guest, source: HostName): Promise<void> {
    const { name, caller } = this.options;
    const sent = guest.vmms.get(source);
    if (sent?.migration !== move.migration) return;
    const vmm = this.launch(guest, sent);
    guest.diskAt(name).writeCount = guest.diskAt(source).writeCount;
    const record = this.attest(move, guest, vmm);
    await caller.propose({ kind: 'ready', ...move, record }, { kind: 'commit', ...move });
  }

  private attest({ migration, epoch }: Move, guest: Guest, vmm: Vmm): TransferRecord {
    const { name, keys } = this.options;
    return signTransferRecord({
      version: 1, migration, epoch, digest: String(vmm.memory), missingDigest: '',
      missingPageCount: 0, ioSequence: guest.isShared ? [] : [guest.diskAt(name).writeCount],
    }, keys.privateKey);
  }

  private launch(guest: Guest, image: Pick<Vmm, 'memory' | 'stamp' | 'migration'>): Vmm {
    const { name, nowMs, random } = this.options;
    const id = Array.from({ length: 4 }, () => random.word().toString(16).padStart(8, '0'));
    const vmm = {
      ...image, incarnation: incarnation(id.join('')), nowMs, isPaused: true, leaseEndMs: 0 };
    guest.vmms.set(name, vmm);
    return vmm;
  }

  /** Gate, Started, lease, and only then the first instruction. */
  private async start(entry: VmEntry, guest: Guest): Promise<void> {
    const { name, caller, random, keys } = this.options;
    const { vm, epoch, startedBy } = entry;
    const vmm = guest.vmms.get(name)
      ?? this.launch(guest, { memory: null, stamp: null, migration: null });
    const disk = guest.diskAt(name);
    vmm.isPaused = true;
    if (disk.gate > epoch) return;
    disk.gate = epoch;
    const verdict = await caller.propose({
      kind: 'started', vm, epoch, incarnation: vmm.incarnation, imageStamp: vmm.stamp });
    if (verdict === null) return;
    const move = moveOf(entry);
    if (!verdict.accepted) {
      if (verdict.entry?.epoch !== epoch || verdict.entry.phase !== entry.phase) return;
      guest.vmms.delete(name);
      if (startedBy === null) return;
      await caller.propose({ kind: 'restart', vm, epoch, incarnation: startedBy });
    } else if (move !== null && vmm.stamp !== epoch && random.isHit(failingShare)) {
      guest.vmms.delete(name);
      const statement = { ...move, incarnation: vmm.incarnation };
      await caller.propose({
        kind: 'declined', ...statement, signature: signDeclined(statement, keys.privateKey) });
    } else {
      vmm.memory ??= disk.writeCount;
      const leaseEndMs = entry.spec.failover === 'automatic' ? 0 : Infinity;
      Object.assign(vmm, { stamp: epoch, migration: null, isPaused: false, leaseEndMs });
      await this.renew(entry, vmm);
    }
  }

  private async renew({ vm, epoch, spec }: VmEntry, vmm: Vmm): Promise<void> {
    if (spec.failover !== 'automatic') return;
    const { caller, nowMs } = this.options;
    const askedMs = nowMs();
    const verdict = await caller.propose({ kind: 'renew', vm, epoch });
    if (verdict?.accepted === true) vmm.leaseEndMs = askedMs + (verdict.leaseTtlMs ?? 0);
  }
}
