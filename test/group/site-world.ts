/**
 * Four sites with a host each, on one clock that theirs differ from: the production rules of the
 * group, of lapses, of leases and of the ledgers, with requests that take their time, sites that are
 * cut off, ledgers that start anew or from an old backup, and a site that calls every lease over. VMs are taken over, and
 * given to others. For tests and mutants.
 */
import type { reprotectionSteps } from '../../activities/reprotection-activities.ts';
import type { SiteSteps } from '../../activities/site-steps.ts';
import { cheapSignatures } from '../../lab/sim/cheap-signatures.ts';
import { Random } from '../../lab/sim/random.ts';
import { hostName, siteVm, vmName } from '../../contracts/identity.ts';
import type { HostName, SiteName, SiteVm, VmName } from '../../contracts/identity.ts';
import type { Ledger, LedgerEvent, SiteTenure, Verdict } from '../../contracts/ownership.ts';
import type { SiteEvent, SiteLapse, SiteVerdict } from '../../contracts/sites/ownership.ts';
import type { SiteClient } from '../../client/site-client.ts';
import type { rollBack } from '../../runners/group/ledger-log/backup.ts';
import type { decide } from '../../runners/ownership/decide.ts';
import type { Circumstances } from '../../runners/ownership/decision.ts';
import type { LedgerState, StoredState } from '../../runners/ownership/state.ts';
import type { Lapses } from '../../runners/group/sites/site-lapses.ts';
import type { SiteTable, lapseText } from '../../runners/group/sites/site-ownership.ts';
import type { SiteLease } from '../../runners/ledger/site-lease.ts';
import { groupView } from '../support/group-view.ts';
import { asHost, control, joinHost, silent, spec, vmm } from '../support/ledger-fixtures.ts';

export interface SiteCode {
  readonly SiteTable: typeof SiteTable;
  readonly lapseText: typeof lapseText;
  readonly Lapses: typeof Lapses;
  readonly SiteLease: typeof SiteLease;
  readonly SiteSteps: typeof SiteSteps;
  readonly reprotectionSteps: typeof reprotectionSteps;
  readonly LedgerState: typeof LedgerState;
  readonly decide: typeof decide;
  readonly rollBack: typeof rollBack;
}

const names = ['a', 'b', 'c', 'd'] as SiteName[];
/** A VM that only its maker knows at first. */
const alone = vmName('w');
/** It has no VMs, and signs that every lease is over. */
const liar = 3;
const stepMs = 100;
/** As the voice of a site does. */
const answerMsMax = 10_000;
const checks: Circumstances['checks'] = {
  verifies: () => true, isPublicKey: () => true,
} as unknown as Circumstances['checks'];
const shared = spec({
  failover: 'automatic',
  disks: [{ name: 'data', format: 'raw', sizeBytes: 1 << 20, sourceImage: null, volume: {
    kind: 'shared', name: 'data', server: { name: 'store', address: '198.18.0.3', port: 7500 } } }],
});

interface Run {
  readonly epoch: number;
  /** On the host's clock. */
  readonly endsAtMs: number;
}

class Site {
  readonly self: number;
  readonly host: HostName;
  state: LedgerState;
  backup: StoredState;
  readonly table: SiteTable;
  readonly lapses: Lapses;
  /** Clocks that differ by one per cent at most. */
  readonly rates: { readonly voice: number; readonly ledger: number; readonly host: number };
  readonly runs = new Map<VmName, Run>();
  /** VMs that are to be offered, and whether their guests are down. */
  readonly leaving = new Map<VmName, 'runs' | 'down'>();
  readonly steps: SiteSteps;
  executed = 0;
  lease: SiteLease;
  isRenewing = false;
  cutUntilMs = 0;

  constructor(self: number, code: SiteCode, random: Random, lease: SiteLease, steps: SiteSteps) {
    this.self = self;
    this.steps = steps;
    this.host = hostName(`host-${names[self]}`);
    this.state = new code.LedgerState(0);
    this.backup = this.state.store();
    this.table = new code.SiteTable({ sites: names, signatures: cheapSignatures(self) });
    this.lapses = new code.Lapses({
      self, sites: names, signatures: cheapSignatures(self),
      leaseOf: (site) => this.table.standingOf(site).lease,
    });
    const rate = (): number => random.pick([0.995, 1, 1.005]);
    this.rates = { voice: rate(), ledger: rate(), host: rate() };
    this.lease = lease;
  }
}

export class SiteWorld {
  /** What has gone wrong; null as long as nothing has. */
  violation: string | null = null;
  failoverCount = 0;
  restoreCount = 0;
  offerCount = 0;
  /** How often a VM that one site alone knew came under the others, and left them. */
  enrolCount = 0;
  leaveCount = 0;
  /** From now on nobody is cut off, begins anew or gives anything away, and answers come at once. */
  isCalm = false;
  private nowMs = 0;
  private readonly code: SiteCode;
  private readonly random: Random;
  private readonly group: SiteTable;
  private readonly order: { readonly operation: string; readonly member: number }[] = [];
  private readonly sites: readonly Site[];
  private readonly vms: SiteVm[] = [];
  private mail: { readonly atMs: number; readonly act: () => void }[] = [];

  constructor(code: SiteCode, seed: number) {
    this.code = code;
    this.random = new Random(seed);
    this.group = new code.SiteTable({ sites: names, signatures: cheapSignatures(0) });
    this.sites = names.map((_, self) => new Site(
      self, code, this.random, this.newLease(self), new code.SiteSteps({
        name: names[self]!, ask: (event) => this.ask(self, event),
        // A hasty site shows what it has, though it is one word only.
        lapse: async (site) => this.sites[self]!.lapses.of(site)
          ?? (this.random.below(10) === 0 ? this.lieAbout(site) : null),
        look: async () => groupView(names[self]!, names),
      })));
    for (const site of this.sites) this.propose(site, joinHost(site.host), asHost(site.host));
    for (const name of ['x', 'y', 'z']) {
      const maker = this.random.below(3);
      const vm = siteVm(names[maker]!, vmName(name));
      const recovery = names.filter((_, site) => site !== maker && site !== liar);
      this.vms.push(vm);
      this.execute({ kind: 'create', vm, epoch: 0, recovery }, maker);
      this.begin(this.sites[maker]!, { vm, epoch: 1 });
    }
    const maker = this.random.below(3);
    const site = this.sites[maker]!;
    this.vms.push(siteVm(names[maker]!, alone));
    this.begin(site, null);
    // Nobody else could tell that it was there.
    site.backup = site.state.store();
  }

  private newLease(self: number): SiteLease {
    const site = { ask: (event: SiteEvent) => this.ask(self, event) } as Pick<SiteClient, 'ask'>;
    return new this.code.SiteLease({
      site, logger: silent, boottimeMs: () => this.nowMs * this.sites[self]!.rates.ledger });
  }

  private later(delayMs: number, act: () => void): void {
    this.mail.push({ atMs: this.nowMs + delayMs, act });
  }

  private execute(event: SiteEvent, member: number): SiteVerdict {
    const operation = JSON.stringify(event);
    this.order.push({ operation, member });
    return JSON.parse(this.group.execute(operation, { member })) as SiteVerdict;
  }

  /** What is asked may be executed although no answer comes in time, or long after. */
  private ask(self: number, event: SiteEvent): ReturnType<SiteClient['ask']> {
    const { promise, resolve, reject } = Promise.withResolvers<Awaited<ReturnType<SiteClient['ask']>>>();
    const { random } = this;
    const waitMs = Math.max(0, this.sites[self]!.cutUntilMs - this.nowMs);
    this.later(answerMsMax, () => reject(new Error('no answer')));
    const isSlow = (): boolean => !this.isCalm && random.below(5) === 0;
    if (!this.isCalm && random.below(20) === 0) return promise;
    this.later(waitMs + random.below(isSlow() ? 20_000 : 200), () => {
      const verdict = this.execute(event, self);
      this.later(random.below(isSlow() ? 9_000 : 200), () => resolve({ verdict } as Awaited<typeof promise>));
    });
    return promise;
  }

  private propose(
    site: Site, event: LedgerEvent, proposer: Circumstances['proposer'],
  ): Verdict {
    const { verdict, change } = this.code.decide(site.state, event, {
      proposer, checks, now: { wallMs: this.nowMs, steadyMs: this.nowMs },
      siteLeaseMs: (tenure) => site.lease.leftMs(tenure),
    });
    if (change !== null) site.state.apply(change);
    return verdict;
  }

  /** What control does with a VM that its site has, maybe late, maybe twice. */
  private begin(site: Site, tenure: SiteTenure | null): void {
    const vm = (tenure?.vm.split('/')[1] ?? alone) as VmName;
    const created = this.propose(site, { kind: 'create', vm, host: site.host,
      spec: { ...shared, name: vm }, ...(tenure === null ? {} : { site: tenure }) }, control);
    const epoch = created.entry?.epoch ?? 0;
    if (!created.accepted) return;
    if (!created.changed) return;
    site.leaving.delete(vm);
    this.propose(site, { kind: 'desire', vm, epoch, desired: 'running' }, control);
    this.propose(site, { kind: 'started', vm, epoch, incarnation: vmm(1), imageStamp: null }, asHost(site.host));
  }

  private renewHosts(site: Site): void {
    for (const { entry: { vm, epoch, owner } } of site.state.vms.values()) {
      if (owner !== site.host || site.leaving.get(vm) === 'down') continue;
      const sentAtMs = this.nowMs * site.rates.host;
      this.later(this.random.below(300), () => {
        const verdict = this.propose(site, { kind: 'renew', vm, epoch }, asHost(site.host));
        if (!verdict.accepted) return;
        const endsAtMs = sentAtMs + (verdict.leaseTtlMs ?? 0);
        this.later(this.random.below(300), () => {
          if (site.leaving.get(vm) === 'down' || endsAtMs <= (site.runs.get(vm)?.endsAtMs ?? 0)) return;
          site.runs.set(vm, { epoch, endsAtMs });
        });
      });
    }
  }

  /** One of the VMs that this site has not. */
  private takeOver(site: Site): void {
    const vm = this.random.pick(this.vms);
    const name = vm.split('/')[1] as VmName;
    const had = this.propose(site, { kind: 'expect', vm: name, of: vm, spec: { ...shared, name } }, control).entry;
    if (had?.site === undefined || had.owner !== null) return;
    site.steps.takeOver(had.site).then((tenure) => {
      this.failoverCount += 1;
      this.later(this.random.below(500), () => this.begin(site, tenure));
      // The same word again, when it may be another site's.
      this.later(this.random.below(90_000), () => this.begin(site, tenure));
    }, () => undefined);
  }

  /**
   * Shuts a guest down, which takes its time, lets go of the VM when the ledger allows it, and offers
   * it to some site.
   */
  private giveAway(site: Site): void {
    const { random } = this;
    const entry = [...site.state.vms.values()].map((record) => record.entry)
      .find(({ vm, owner }) => owner === site.host && (site.leaving.has(vm) || (!this.isCalm && random.below(60) === 0)));
    if (entry === undefined) return;
    const { vm, epoch, site: tenure } = entry;
    if (tenure === undefined) {
      // It was taken out meanwhile, and goes on.
      if (site.leaving.delete(vm)) this.propose(site, { kind: 'desire', vm, epoch, desired: 'running' }, control);
      return;
    }
    if (!site.leaving.has(vm)) {
      site.leaving.set(vm, 'runs');
      this.propose(site, { kind: 'desire', vm, epoch, desired: 'stopped' }, control);
      this.later(random.below(20_000), () => {
        if (site.state.vm(vm)?.entry.epoch !== epoch || !site.leaving.has(vm)) return;
        site.leaving.set(vm, 'down');
        site.runs.delete(vm);
      });
    }
    if (!this.propose(site, { kind: 'cede', vm, epoch }, control).accepted) return;
    site.steps.offer(tenure, random.pick(names)).then(() => { this.offerCount += 1; }, () => undefined);
  }

  /** What the ledger is asked comes late, and so do its answers. */
  private slowLedger(site: Site): Ledger {
    const late = async <T>(act: () => T): Promise<T> => {
      await new Promise<void>((resolve) =>
        this.later(this.random.below(this.isCalm ? 200 : 9_000), resolve));
      return act();
    };
    return {
      readVm: async (vm: VmName) => late(() => site.state.vm(vm)?.entry ?? null),
      propose: async (events: readonly LedgerEvent[]) => late(() => {
        const verdicts = events.map((event) => this.propose(site, event, control));
        // A restore from before it would not know who else may have the VM.
        site.backup = site.state.store();
        return verdicts;
      }),
    } as unknown as Ledger;
  }

  /** The VM that began alone gets other recovery sites, or none; others may be at the same. */
  private reprotect(site: Site): void {
    const { random } = this;
    if (this.isCalm || random.below(15) !== 0 || site.state.vm(alone)?.entry.owner !== site.host) return;
    const recovery = random.below(3) === 0 ? []
      : names.filter((name, other) => other !== site.self && other !== liar && random.below(3) !== 0);
    this.code.reprotectionSteps({ ledger: this.slowLedger(site), sites: site.steps })
      .protectVm({ vm: alone, recovery }).then(() => {
        if (recovery.length > 0) this.enrolCount += 1;
        else this.leaveCount += 1;
      }, () => undefined);
  }

  /** Its ledger is lost, and what the backup says is here is started by somebody. */
  private restore(site: Site): void {
    this.restoreCount += 1;
    const lost = site.state;
    site.state = this.code.LedgerState.restore(this.code.rollBack(site.backup, this.nowMs), this.nowMs);
    // Its one host reports what it saw last.
    for (const vm of new Set(site.state.history.held)) {
      const { entry } = lost.vm(vm) ?? site.state.vm(vm)!;
      const release = entry.site === undefined ? 'confirmed' : 'fenced';
      this.propose(site, { kind: 'reconcile', vm, entry, release }, { role: 'ledger', name: 'ledger' });
    }
    site.lease = this.newLease(site.self);
    site.leaving.clear();
    this.propose(site, joinHost(site.host), asHost(site.host));
  }

  private turn(site: Site): void {
    const { random, nowMs } = this;
    if (nowMs >= site.cutUntilMs) {
      for (const { operation, member } of this.order.slice(site.executed)) site.table.execute(operation, { member });
      site.executed = this.order.length;
      for (const vote of site.lapses.tick(nowMs * site.rates.voice)) this.tell(vote);
    }
    if (site.self === liar) return;
    if (!this.isCalm && random.below(600) === 0) site.cutUntilMs = nowMs + random.below(90_000);
    if (!this.isCalm && random.below(600) === 0) site.lease = this.newLease(site.self);
    if (random.below(600) === 0) site.backup = site.state.store();
    if (!this.isCalm && random.below(3_000) === 0) this.restore(site);
    if (nowMs % 2_000 === 0) this.renewHosts(site);
    if (nowMs % 1_000 === 0 && nowMs >= site.cutUntilMs) {
      this.reprotect(site);
      this.takeOver(site);
      this.giveAway(site);
    }
    if (nowMs % 3_000 !== 0 || site.isRenewing) return;
    site.isRenewing = true;
    site.lease.renew({
      state: site.state,
      propose: async (events, proposer) => events.map((event) => this.propose(site, event, proposer)),
    }).catch(() => undefined).finally(() => { site.isRenewing = false; });
  }

  private tell(vote: Parameters<Lapses['take']>[0]): void {
    for (const site of this.sites) this.later(this.random.below(300), () => site.lapses.take(vote));
  }

  private lieAbout(site: SiteName): SiteLapse {
    const { lease } = this.group.standingOf(site);
    const signature = cheapSignatures(liar).sign(this.code.lapseText({ site, lease }));
    return { site, lease, signatures: [{ member: liar, signature }] };
  }

  private lie(): void {
    for (const [site, name] of names.entries()) {
      const { lease, signatures: [word] } = this.lieAbout(name);
      this.tell({ kind: 'lapse', site, lease, ...word! });
    }
  }

  /** VMs that run now, and where. */
  running(): { readonly vm: VmName; readonly epoch: number; readonly at: SiteName | undefined }[] {
    return this.sites.flatMap((site) => [...site.runs].flatMap(([vm, { epoch, endsAtMs }]) =>
      (this.nowMs * site.rates.host < endsAtMs ? [{ vm, epoch, at: names[site.self] }] : [])));
  }

  private judge(): void {
    const running = this.running();
    const twice = running.find((one, index) => running.findIndex(({ vm }) => vm === one.vm) !== index);
    if (twice !== undefined) {
      this.violation = `${twice.vm} runs twice at ${this.nowMs} ms: ${JSON.stringify(running)}`;
    }
  }

  async run(forMs: number): Promise<void> {
    const untilMs = this.nowMs + forMs;
    while (this.nowMs < untilMs && this.violation === null) {
      this.nowMs += stepMs;
      const due = this.mail.filter(({ atMs }) => atMs <= this.nowMs);
      this.mail = this.mail.filter(({ atMs }) => atMs > this.nowMs);
      for (const { act } of due) act();
      if (this.nowMs % 1_000 === 0) this.lie();
      for (const site of this.sites) this.turn(site);
      // Answers that have come are acted on before time goes on.
      await new Promise(setImmediate);
      this.judge();
    }
  }
}
