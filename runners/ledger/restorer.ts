/**
 * Collects the hosts' reports after a restore and releases each held VM once they suffice. Reports
 * live in memory: hosts repeat them on every connection while a VM is held.
 */
import { setImmediate as nextRound } from 'node:timers/promises';
import type { Logger } from 'pino';
import { CodedError } from '../../contracts/failures.ts';
import type { HostName, Identity, VmName } from '../../contracts/identity.ts';
import type {
  Greeting, ReconcileRequest, RestoreView, SignedPosition, VmCopy,
} from '../../contracts/ledger/restore.ts';
import type { HostStanding, RestoreEvent } from '../../contracts/ownership.ts';
import {
  forget, isLateNews, keep, partiesOf, reconcile, type HeldCase, type Outcome, type Report,
} from '../ownership/restore/reconciliation.ts';
import type { LedgerCore } from './core.ts';
import type { Positions } from './positions.ts';

const itself: Identity = { role: 'ledger', name: 'ledger' };
/** Releases in one write; lease renewals are served between two writes. */
const releaseCountMax = 64;
/** How long an empty ledger takes the VMs of any host that joins. */
const adoptionMs = 30 * 86_400_000;

export interface HostConnection {
  readonly host: HostName;
  /** Ends it, so that the host connects and reports again. */
  drop(): void;
}

export class Restorer {
  readonly #core: LedgerCore;
  readonly #positions: Positions;
  readonly #logger: Logger;
  readonly #connections = new Set<HostConnection>();
  /** The hosts that have reported to this process, with their copies of held VMs. */
  readonly #reports = new Map<HostName, Map<VmName, VmCopy>>();
  #work: Promise<unknown> = Promise.resolve();
  #isReleaseDue = false;

  constructor(core: LedgerCore, positions: Positions, logger: Logger) {
    this.#core = core;
    this.#positions = positions;
    this.#logger = logger;
    this.#releaseLater();
  }

  /** Returns the function that forgets the connection. */
  attach(connection: HostConnection): () => void {
    this.#connections.add(connection);
    return () => void this.#connections.delete(connection);
  }

  /** Whether a host that has not reported on this connection may be told about VMs. */
  trusts(host: HostName): boolean {
    const { held, hosts } = this.#core.state.history;
    const standing = hosts.get(host) ?? (this.#isAdopting ? 'awaited' : 'heard');
    return held.size === 0 && standing === 'heard';
  }

  get #isAdopting(): boolean {
    const { restore } = this.#core.state.history;
    return restore?.cause === 'empty' && Date.now() < restore.sinceMs + adoptionMs;
  }

  /** `mayHold`: the host's first report of this restore may hold further VMs. */
  greet(connection: HostConnection, position: SignedPosition | null): Promise<{
    readonly greeting: Greeting; readonly mayHold: boolean;
  }> {
    return this.#inTurn(async () => {
      const { host } = connection;
      const { history, index } = this.#core.state;
      const isLost = position !== null && history.hasLost(position, index);
      const isProven = isLost && this.#positions.isGenuine(position);
      if (isProven && position.timeline >= (history.restore?.timeline ?? 0)) {
        await this.#propose([{ kind: 'begin-restore', host, lostTimeline: position.timeline }]);
        this.#logger.error({ host, index, lostIndex: position.index }, 'the ledger is older than '
          + 'what a host has seen; VMs are held until their hosts have reported');
        this.#reports.clear();
        for (const other of this.#connections) if (other !== connection) other.drop();
      }
      const standing = history.hosts.get(host);
      const mayHold = standing === undefined ? isProven || this.#isAdopting : standing !== 'heard';
      if (standing === undefined && isLost && !mayHold) return { greeting: 'foreign', mayHold };
      if (mayHold || history.held.size > 0) return { greeting: 'report', mayHold };
      this.#reports.set(host, new Map());
      return { greeting: 'current', mayHold };
    });
  }

  /** Takes all of a host's copies. Returns once any hold that they cause is durable. */
  report(connection: HostConnection, copies: readonly VmCopy[], mayHold: boolean): Promise<void> {
    return this.#inTurn(async () => {
      const { host } = connection;
      const { state } = this.#core;
      if (!this.#connections.has(connection)) return;
      if (mayHold) {
        const hold = copies.filter((copy) => this.#needsHold(this.#reportOf(host, copy)));
        await this.#propose(
          [{ kind: 'advance-restore', host, standing: 'heard', hold: hold.map(({ vm }) => vm) }]);
        this.#askAgain(hold.flatMap(({ vm, seen }) => [state.vm(vm)?.entry, seen?.entry])
          .flatMap((entry) => (entry === undefined ? [] : partiesOf(entry)))
          .filter((other) => other !== host));
      }
      this.#reports.set(host, new Map(copies.filter(({ vm }) => state.history.isHeld(vm))
        .map((copy) => [copy.vm, copy])));
      this.#releaseLater();
    });
  }

  /** Replaces reported copies of held VMs, whose VMMs may have ended since. */
  update(host: HostName, copies: readonly VmCopy[]): void {
    const known = this.#reports.get(host);
    const changed = copies.filter((copy) => known?.has(copy.vm) === true
      && JSON.stringify(known.get(copy.vm)) !== JSON.stringify(copy));
    for (const copy of changed) known?.set(copy.vm, copy);
    if (changed.length > 0) this.#releaseLater();
  }

  heldOf(host: HostName): VmName[] {
    return [...this.#reports.get(host)?.keys() ?? []];
  }

  /** Carries out an operator's decisions, all or none. Failure: input/invalid. */
  decide(request: ReconcileRequest): Promise<RestoreView> {
    return this.#inTurn(async () => {
      const { history } = this.#core.state;
      const choices = [
        ...request.keep.map(({ vm, host }) => [vm, (held: HeldCase) => keep(held, host)] as const),
        ...request.forget.map((vm) => [vm, forget] as const),
      ];
      const releases = choices.map(([vm, choose], at): RestoreEvent => {
        const isRepeated = choices.findIndex(([other]) => other === vm) < at;
        const outcome = isRepeated ? 'it is named twice'
          : history.isHeld(vm) ? choose(this.#caseOf(vm)) : 'it is not held';
        if (typeof outcome !== 'string' && outcome.kind === 'release') return eventOf(vm, outcome);
        throw new CodedError('input/invalid', `${vm}: ${typeof outcome === 'string' ? outcome
          : outcome.kind === 'conflict' ? outcome.reason : 'it waits for hosts'}`);
      });
      const gone = request.without.flatMap((host) => this.#giveUp(host));
      if (gone.length + releases.length > 0) {
        this.#logger.warn({ request }, 'an operator decides on held VMs');
        await this.#propose([...gone, ...releases]);
      }
      await this.#releaseAll();
      return this.view();
    });
  }

  view(): RestoreView {
    const { restore, held } = this.#core.state.history;
    return {
      restore: restore
        && { cause: restore.cause, sinceMs: restore.sinceMs, noticedBy: restore.noticedBy },
      awaitedHosts: this.#core.state.activeHosts().map(({ facts }) => facts.name as HostName)
        .filter((host) => this.#core.state.history.hosts.get(host) === 'awaited').sort(),
      held: [...held].sort().map((vm) => {
        const outcome = reconcile(this.#caseOf(vm));
        return {
          vm, waitsFor: outcome.kind === 'waits' ? outcome.hosts : [],
          conflict: outcome.kind === 'conflict' ? outcome.reason : null,
        };
      }),
    };
  }

  #giveUp(host: HostName): RestoreEvent[] {
    const { history } = this.#core.state;
    const standing = history.hosts.get(host);
    if (standing === 'gone' || this.#reports.has(host)) return [];
    const isKnown = standing !== undefined
      || this.view().held.some(({ waitsFor }) => waitsFor.includes(host));
    if (!isKnown) throw new CodedError('input/invalid', `nothing waits for a host named ${host}`);
    return [{ kind: 'advance-restore', host, standing: 'gone', hold: [] }];
  }

  #needsHold(report: Report): boolean {
    const { state } = this.#core;
    const record = state.vm(report.copy.vm);
    if (state.history.isHeld(report.copy.vm)) return false;
    return (record?.isUnconfirmed === true && partiesOf(record.entry).includes(report.host))
      || isLateNews(report, record?.entry, Date.now());
  }

  /** Their last reports lack the VMs that were not held then. */
  #askAgain(hosts: readonly HostName[]): void {
    for (const host of hosts) this.#reports.delete(host);
    for (const one of this.#connections) if (hosts.includes(one.host)) one.drop();
  }

  #reportOf(host: HostName, copy: VmCopy): Report {
    const { history, index } = this.#core.state;
    return { host, copy, isLost: copy.seen !== null && history.hasLost(copy.seen.position, index) };
  }

  #caseOf(vm: VmName): HeldCase {
    const { state } = this.#core;
    const entry = state.vm(vm)?.entry;
    const position = state.history.positionOf(state.provenance.get(vm)?.line ?? 0);
    const standingOf = (host: HostName): HostStanding => (this.#reports.has(host) ? 'heard'
      : state.history.hosts.get(host) === 'gone' ? 'gone' : 'awaited');
    const reports: Report[] = [];
    for (const [host, copies] of this.#reports) {
      const copy = copies.get(vm);
      if (copy !== undefined) reports.push(this.#reportOf(host, copy));
    }
    return {
      vm, reports, standingOf, stored: entry === undefined ? null : { entry, position },
      forgottenHosts: [...state.history.hosts].flatMap(([host, standing]) =>
        (standing === 'heard' && !this.#reports.has(host) ? [host] : [])),
      hosts: () => state.activeHosts(), nowMs: Date.now(),
    };
  }

  async #releaseAll(): Promise<void> {
    const held = [...this.#core.state.history.held];
    for (let first = 0; first < held.length; first += releaseCountMax) {
      const events = held.slice(first, first + releaseCountMax).flatMap((vm) => {
        const outcome = reconcile(this.#caseOf(vm));
        return outcome.kind === 'release' ? [eventOf(vm, outcome)] : [];
      });
      if (events.length > 0) await this.#propose(events);
      else await nextRound();
    }
  }

  #releaseLater(): void {
    if (this.#isReleaseDue || this.#core.state.history.held.size === 0) return;
    this.#isReleaseDue = true;
    this.#inTurn(() => {
      this.#isReleaseDue = false;
      return this.#releaseAll();
    }).catch((err: unknown) => {
      this.#logger.error({ err }, 'held VMs were not released; `novacron group reconcile` retries');
    });
  }

  async #propose(events: readonly RestoreEvent[]): Promise<void> {
    const verdict = (await this.#core.propose(events, itself)).at(-1);
    if (verdict?.accepted === false) throw new CodedError(verdict.code, verdict.reason);
    for (const event of events) {
      if (event.kind !== 'reconcile') continue;
      const { vm, entry, release } = event;
      for (const copies of this.#reports.values()) copies.delete(vm);
      this.#logger.info({ vm, owner: entry?.owner, epoch: entry?.epoch, release }, 'VM released');
    }
  }

  #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#work.then(work);
    this.#work = result.catch(() => undefined);
    return result;
  }
}

const eventOf = (
  vm: VmName, { entry, release }: Extract<Outcome, { kind: 'release' }>,
): RestoreEvent => ({ kind: 'reconcile', vm, entry, release });
