/**
 * The NIC gate: frames pass between a tap and its bridge only while (MAC address, tap) is in an
 * nftables set. The ledger decides which cards belong in the set. The kernel expires an element
 * with a timeout even if all our processes are dead.
 *
 * Frames from a tap are dropped before the bridge learns their address, so a fenced VM cannot
 * attract traffic.
 *
 * A firewall reload deletes the table, so the gate watches it and restores what it has admitted.
 * nftables' `owner` flag would protect the table, but then a ruleset that an operator has saved
 * with `nft list ruleset` would fail to load as a whole.
 */
import { randomBytes } from 'node:crypto';
import { rename, writeFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { pollUntil } from '../../lib/poll.ts';
import { readChecked } from '../hypervisor/durable-file.ts';
import { CardFilters } from './firewall/card-filters.ts';
import { readLinks } from './links.ts';
import { MonitorProcess } from './monitor-process.ts';
import { endsTransaction, isOverflow, NftChanges } from './nft-changes.ts';
import { NftSession, NftSilence } from './nft-session.ts';
import {
  admission, applyInBulk, elementShape, elementsOf, elementText, listElements, pausing, removal,
  rules, tableRemoval, tapPattern, type GatedNic, type GateElement, type TimedElement,
} from './nic-table.ts';
import { uidRules, type VmUids } from './uid-table.ts';

/** An admitted card and its remaining time; null means until it is shut. */
export interface OpenNic extends GatedNic {
  readonly remainingMs: number | null;
}

export interface NicGateOptions {
  /** Only interfaces that start with it are gated. */
  readonly tapPrefix: string;
  /** The words before a command that is to run in another namespace, e.g. `ip netns exec NAME`. */
  readonly enter?: readonly string[];
  /** A file from which the next runner restores the cards that have no lease. */
  readonly recordPath?: string;
  /** The users to keep off the host's own network. */
  readonly vmUids?: VmUids;
  /** After about so many changes, both nft processes are replaced. */
  readonly changesPerProcess?: number;
  readonly log?: Pick<Logger, 'warn' | 'error'>;
}

const leaseMsMax = 3600_000;
/** Restored leases are shorter by this, because the kernel counts from the end of the repair. */
const repairMsExpected = 200;
/** For each renewed lease, `nft -i` 1.0.6 leaks 0.6 KiB and `nft monitor` 2 KiB. */
const defaultChangesPerProcess = 5_000;
const linesPerChange = 5;
const echoMsMax = 10_000;
const retryMs = { first: 25, max: 2_000 };
const recordShape = z.object({ version: z.literal(1), elements: z.array(elementShape) });

/** The NIC gate of one network namespace. Failure: host/network. */
export class NicGate {
  /** The gate also restores these. */
  readonly filters: CardFilters;
  readonly #options: NicGateOptions;
  readonly #enter: readonly string[];
  #session: NftSession;
  readonly #changes: NftChanges;
  readonly #monitor: MonitorProcess;
  /** By their text. */
  readonly #admitted = new Map<string, TimedElement>();
  /** Taps that this gate has admitted or shut. */
  readonly #taps = new Set<string>();
  /** Why the table cannot be trusted, until a repair that began later has ended. */
  #doubt: { readonly reason: string } | null = null;
  #lastFailure = '';
  #monitoring: 'unconfirmed' | 'confirmed' | 'closed' = 'unconfirmed';
  #lossCount = 0;
  #changeCount = 0;
  readonly #changesPerProcess: number;
  readonly #echoes = { sent: 0, seen: 0 };
  #turn: Promise<unknown> = Promise.resolve();
  #recording = Promise.resolve();

  private constructor(options: NicGateOptions) {
    this.#options = options;
    this.#enter = options.enter ?? [];
    this.#changesPerProcess = options.changesPerProcess ?? defaultChangesPerProcess;
    this.#session = new NftSession([...this.#enter, 'nft']);
    this.#changes = new NftChanges(randomBytes(6).toString('hex'), {
      isOurs: (tap) => this.#taps.has(tap) || this.filters.has(tap),
      onOwnSession: () => {
        if (this.#monitoring === 'unconfirmed') this.#monitoring = 'confirmed';
      },
      onForeignChange: () => this.#lose('another program has changed its nftables table'),
      onOverflow: () => {
        this.#loseMonitor('`nft monitor` has missed changes');
        this.#monitor.restart();
      },
      onEcho: (number) => { this.#echoes.seen = number; },
    });
    this.filters = new CardFilters(this.#enter, () => this.#changes.mark('repair'));
    this.#monitor = new MonitorProcess([...this.#enter, 'nft', 'monitor'], {
      onLine: (line) => this.#changes.take(line),
      onEnd: (reason) => this.#loseMonitor(reason),
    }, {
      lineCount: this.#changesPerProcess * linesPerChange,
      isCheckpoint: endsTransaction, isOverflow,
    });
  }

  /**
   * Creates the rules, or adopts them with their elements, so that a restarting runner blocks no
   * VM. Waits for an nft that is slow.
   */
  static async open(options: NicGateOptions): Promise<NicGate> {
    const { tapPrefix, log } = options;
    if (!tapPattern.test(tapPrefix)) throw new CodedError('internal', `tap prefix ${tapPrefix}`);
    const recorded = await readRecord(options);
    const gate = new NicGate(options);
    gate.#note(recorded, Infinity);
    for (;;) {
      try {
        await gate.#session.apply(gate.#changes.mark('session'));
        await gate.#inTurn(() => gate.#restore());
        gate.#distrust('the runner is starting');
        return gate;
      } catch (error) {
        if (error instanceof NftSilence) log?.warn({ reason: error.detail }, 'waiting for nft');
        else {
          gate.close();
          throw error;
        }
      }
    }
  }

  /** How often the table was changed by others, or may have been. */
  get lossCount(): number {
    return this.#lossCount;
  }

  /** Whether `lossCount` is still `count` after the monitor has caught up with this instant. */
  async isUnchangedSince(count: number): Promise<boolean> {
    const number = this.#echoes.sent += 1;
    await this.#change(() => this.#changes.mark(`echo${number}`));
    const isCaughtUp = await pollUntil(
      () => this.#echoes.seen >= number || this.#lossCount !== count,
      { timeoutMs: echoMsMax, intervalMs: 2 });
    return isCaughtUp !== null && this.#lossCount === count;
  }

  /** A health check: fails from a loss until the table is restored and watched again. */
  readonly check = (): void => {
    if (this.#doubt === null) return;
    throw new Error(`the NIC gate is being restored: ${this.#lastFailure || this.#doubt.reason}`);
  };

  /**
   * Admits a card for `leaseMs`, counted by the kernel, or until `shut`. Admitting an open card
   * restarts its timeout without a gap. Takes about 0.6 ms, but nft first reads all interval
   * sets of the host, which takes up to a second for 50,000 elements.
   */
  async admit(nic: GatedNic, options: { readonly leaseMs?: number } = {}): Promise<void> {
    const { leaseMs = Infinity } = options;
    if (leaseMs !== Infinity && !(leaseMs >= 1 && leaseMs <= leaseMsMax)) {
      throw new CodedError('internal', `a NIC lease of ${leaseMs} ms`);
    }
    const [elements, endsAtMs] = [elementsOf(nic), performance.now() + leaseMs];
    this.#note(elements, endsAtMs);
    await this.#change(() =>
      admission(elements.map((one) => ({ ...one, endsAtMs })), performance.now()));
    // Not awaited: the first frame after a switchover waits for this call.
    if (leaseMs === Infinity) void this.#record();
  }

  /** Blocks a card. Idempotent. */
  async shut(nic: GatedNic): Promise<void> {
    const elements = elementsOf(nic);
    const wasRecorded = elements.some((one) =>
      this.#admitted.get(elementText(one))?.endsAtMs === Infinity);
    this.#taps.add(nic.tapName);
    for (const one of elements) this.#admitted.delete(elementText(one));
    await Promise.all(
      [this.#change(() => removal(elements)), wasRecorded ? this.#record() : null]);
  }

  /** Blocks a card for `forMs`, counted by the kernel, so also if the runner dies. 0 ends that. */
  pause(nic: GatedNic, forMs: number): Promise<void> {
    this.#taps.add(nic.tapName);
    return this.#change(() => pausing(nic, forMs));
  }

  /** Lists the admitted cards as the kernel has them. */
  async list(): Promise<readonly OpenNic[]> {
    return (await listElements(this.#enter)).flatMap(({ macAddress, ...rest }) =>
      (macAddress === null ? [] : [{ macAddress, ...rest }]));
  }

  /** Whether a card may pass now. */
  async isOpen(nic: GatedNic): Promise<boolean> {
    return (await this.list()).some(
      (open) => open.macAddress === nic.macAddress && open.tapName === nic.tapName,
    );
  }

  /** Ends the gate's processes; the rules and all elements stay. */
  close(): void {
    this.#monitoring = 'closed';
    this.#monitor.close();
    this.#session.close();
  }

  #note(elements: readonly GateElement[], endsAtMs: number): void {
    for (const one of elements) {
      this.#taps.add(one.tapName);
      this.#admitted.set(elementText(one), { ...one, endsAtMs });
    }
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const done = this.#turn.then(() => {
      if (this.#monitoring === 'closed') throw new CodedError('host/network', 'the gate is closed');
      return work();
    });
    this.#turn = done.catch(() => undefined);
    return done;
  }

  /** The table may be gone before the monitor has said so. */
  #change(statements: () => readonly string[]): Promise<void> {
    const done = this.#inTurn(() => this.#session.apply(statements()).catch(async (error) => {
      this.#distrust(String(error));
      await this.#restore();
      await this.#session.apply(statements());
    }));
    if ((this.#changeCount += 1) % this.#changesPerProcess === 0) void this.#replaceSession();
    return done;
  }

  /** The new process starts out of turn, so that no lease waits for it. */
  async #replaceSession(): Promise<void> {
    const next = new NftSession([...this.#enter, 'nft']);
    try {
      await next.apply([]);
      await this.#inTurn(async () => {
        await next.apply(this.#changes.mark('session'));
        this.#session.close();
        this.#session = next;
      });
    } catch (error) {
      this.#options.log?.warn({ error: String(error) }, 'nft could not be replaced');
    }
    if (this.#session !== next || this.#monitoring === 'closed') next.close();
  }

  #loseMonitor(reason: string): void {
    this.#monitoring = 'unconfirmed';
    this.#changes.reset();
    this.#lose(reason);
  }

  #lose(reason: string): void {
    this.#lossCount += 1;
    if (this.#doubt === null) this.#options.log?.warn({ reason }, 'restoring the NIC gate');
    this.#distrust(reason);
  }

  #distrust(reason: string): void {
    const isRepairing = this.#doubt !== null;
    this.#doubt = { reason };
    if (!isRepairing) void this.#repair();
  }

  /** Repeats until a repair was watched from its start, and no other change came meanwhile. */
  async #repair(): Promise<void> {
    for (let waitMs = retryMs.first; this.#monitoring !== 'closed';) {
      const [doubt, wasWatched] = [this.#doubt, this.#monitoring === 'confirmed'];
      const isRestored = await this.#inTurn(() => this.#restore())
        .then(() => Promise.all([this.filters.restore(), this.#removeStale()]))
        .then(() => this.#noteOutcome(''), (error: unknown) => this.#noteOutcome(String(error)));
      if (isRestored && wasWatched && this.#doubt === doubt) break;
      await sleep(waitMs, undefined, { ref: false });
      waitMs = isRestored && wasWatched ? retryMs.first : Math.min(retryMs.max, waitMs * 2);
    }
    this.#doubt = null;
  }

  #noteOutcome(failure: string): boolean {
    if (failure !== '' && failure !== this.#lastFailure && this.#monitoring !== 'closed') {
      this.#options.log?.error({ error: failure }, 'the NIC gate could not be restored');
    }
    this.#lastFailure = failure;
    return failure === '';
  }

  /** Writes rules and admitted cards in one transaction, so that no admitted frame is dropped. */
  async #restore(): Promise<void> {
    const { tapPrefix, vmUids } = this.#options;
    const allRules = [...rules(tapPrefix), ...vmUids === undefined ? [] : uidRules(vmUids)];
    for (let marginMs = repairMsExpected; ;) {
      const [beganAtMs, admitted] = [performance.now(), [...this.#admitted.values()]];
      const all = [...allRules, ...this.#changes.mark('repair'),
        ...admission(admitted, beganAtMs + marginMs)];
      // A table of the same name may have sets or chains that cannot be corrected.
      await applyInBulk(this.#enter, all)
        .catch(() => applyInBulk(this.#enter, [...tableRemoval, ...all]));
      const tookMs = performance.now() - beganAtMs;
      if (tookMs <= marginMs || admitted.every(({ endsAtMs }) => endsAtMs === Infinity)) break;
      marginMs = 2 * tookMs;
    }
    await this.#session.apply(this.#changes.mark('session'));
  }

  /**
   * Removes what a saved ruleset has brought back. Elements of other taps that exist stay: they are
   * of VMs that this runner has yet to adopt.
   */
  async #removeStale(): Promise<void> {
    const isUnwanted = (one: GateElement): boolean => !this.#admitted.has(elementText(one));
    const others = (await listElements(this.#enter))
      .filter((one) => isUnwanted(one) && tapPattern.test(one.tapName));
    if (others.length === 0) return;
    const links = await readLinks(this.#enter);
    await this.#inTurn(async () => {
      const stale = others.filter((one) =>
        isUnwanted(one) && (this.#taps.has(one.tapName) || !links.has(one.tapName)));
      if (stale.length === 0) return;
      await applyInBulk(this.#enter, [...this.#changes.mark('repair'), ...removal(stale)]);
    });
  }

  /** Taps do not outlive a reboot, so the file need not either. */
  #record(): Promise<void> {
    const { recordPath, log } = this.#options;
    if (recordPath === undefined) return this.#recording;
    return this.#recording = this.#recording.then(async () => {
      const elements = [...this.#admitted.values()].filter(({ endsAtMs }) => endsAtMs === Infinity)
        .map(({ tapName, macAddress }) => ({ tapName, macAddress }));
      await writeFile(`${recordPath}.new`, JSON.stringify({ version: 1, elements }));
      await rename(`${recordPath}.new`, recordPath);
    }).catch((error: unknown) => log?.warn({ error: String(error) }, 'open NICs are not recorded'));
  }
}

/** The recorded elements whose taps still exist and were not unplugged. */
async function readRecord({ recordPath, enter }: NicGateOptions): Promise<readonly GateElement[]> {
  const record = recordPath === undefined
    ? null : await readChecked(recordPath, recordShape).catch(() => null);
  if (record === null) return [];
  const links = await readLinks(enter);
  return record.elements.filter(({ tapName }) => links.get(tapName)?.isUp === true);
}
