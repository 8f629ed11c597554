/**
 * One run of a campaign: a guest, a move, the fault at its moment, and what came of it, as seen by
 * those outside. Every wait has a limit.
 */
import { hostName } from '../../contracts/identity.ts';
import type { MigrationId } from '../../contracts/identity.ts';
import { defaultPolicy } from '../../contracts/migration.ts';
import type { MigrationPolicy } from '../../contracts/migration.ts';
import { mib } from '../../contracts/units.ts';
import type { ArmedPoint } from '../../client/fault-points-client.ts';
import {
  commandMigration, startMigration, viewMigration,
} from '../../client/temporal/migration.ts';
import { pollUntil } from '../../lib/poll.ts';
import type { GuestLoad } from '../bench/measure.ts';
import { namespaceBytes } from '../network/network.ts';
import { Beacons } from './beacons.ts';
import { isAfterSettle, mayLeaveZombie, nameOfCell, outlastsItsLease, wayTo } from './cells.ts';
import type { Cell } from './cells.ts';
import { sentAgain } from './changes.ts';
import { placeOfMove } from './going-on.ts';
import { hurt, kill } from './inject/inject.ts';
import { lightLoad, lookAt, putToWork } from './guests.ts';
import type { CampaignGuest } from './guests.ts';
import type { Cluster } from './inject/inject-fault.ts';
import { recover } from './recovery.ts';
import { sayLate, sayTwice } from './repeats.ts';
import { judge } from './verdict.ts';
import type { Judgement } from './verdict.ts';
import { StepClock } from './step-clock.ts';
import { within } from './waiting.ts';
import { Watch } from './watch.ts';

/** Until a move comes to its phase, ms. */
const reachMsMax = 40_000;
/** Everything of the working set is dirty again before it is sent. */
const heavyLoad: GuestLoad = {
  dirtyBytesPerSecond: 40_000_000, workingSetBytes: 16 * mib, order: 'random', pages: 'full',
};
/** Slow enough that rounds, or missing pages, are met on their way. */
const slowly = { bandwidthBytesPerSecond: 4_000_000 } as const;
const thinly = { postCopy: 'when-needed', bandwidthBytesPerSecond: 3_000_000 } as const;

/** One line of a campaign's results. */
export interface RunRecord extends Judgement {
  /** Null in the run that nothing is done to. */
  readonly cell: Cell | null;
  readonly vcpuRunningMax: number;
  readonly effectiveMax: number;
  /** The larger of the two, but for a zombie that is not effective. */
  readonly runningCopiesMax: number;
  readonly lostWrites: number;
  /** Signs of life that were looked at: whether the VM was one is known for as often. */
  readonly beaconCount: number;
  /** From the fault's end until a new connection is answered, ms; null: it never was. */
  readonly recoveredMs: number | null;
  /** From the fault's end until the move was over, in the ledger and in Temporal, ms. */
  readonly endedMs: number | null;
  /** From the fault's end until who watches the move saw it go on, ms; null without a fault. */
  readonly goesOnMs: number | null;
  /**
   * Sent by the source since the fault came, without what was left to be sent and what the guest
   * wrote anew; all that it sent where the move ended at the source, because the next one begins
   * anew. Null without a move to compare with that nothing was done to.
   */
  readonly bytesSentAgain: number | null;
  /** Pages and blocks that the guest changed while the fault lasted. */
  readonly bytesChanged: number;
  readonly bytesSent: number;
  /** How Temporal says that the move ended. */
  readonly told: string;
  /** False when the fault did nothing to its victim, which was gone or needed no memory. */
  readonly took: boolean;
  /** The whole run, ms. */
  readonly wholeMs: number;
  /** Where its time went, ms. */
  readonly partsMs: Readonly<Record<string, number>>;
}

/** One move with a fault. */
export class FaultRun {
  readonly #cluster: Cluster;
  readonly #cell: Cell | null;
  readonly #tell: (what: string) => void;
  readonly #policy: MigrationPolicy;
  readonly #clock = new StepClock();
  /** Epoch that the move began under. */
  #epoch = 0;

  /** Without a cell nothing is done to the move: others are compared with it. */
  constructor(
    cluster: Cluster, cell: Cell | null, tell: (what: string) => void,
    policy: Partial<MigrationPolicy> = {},
  ) {
    this.#cluster = cluster;
    this.#cell = cell;
    this.#tell = tell;
    const pace = cell?.phase === 'memory' ? slowly : cell?.phase === 'post-copy' ? thinly : {};
    this.#policy = { ...defaultPolicy, deadlineMs: 120_000, ...pace, ...policy };
  }

  /** Moves a guest that is there already, and stays. Failure: internal. */
  async moveOf(guest: CampaignGuest, baselineBytes: number | null): Promise<RunRecord> {
    const watch = await Watch.begin({ lab: this.#cluster.lab, ...guest });
    const beacons = new Beacons(() => guest.outside.probe());
    try {
      const record = await this.#watched(guest, { watch, beacons }, baselineBytes);
      return { ...record, partsMs: this.#clock.partsMs, wholeMs: this.#clock.wholeMs };
    } finally {
      watch.end(null);
      await beacons.end();
    }
  }

  async #watched(
    guest: CampaignGuest, { watch, beacons }: { readonly watch: Watch; readonly beacons: Beacons },
    baselineBytes: number | null,
  ): Promise<Omit<RunRecord, 'wholeMs' | 'partsMs'>> {
    const before = await putToWork(
      guest.outside, this.#policy.postCopy === 'never' ? lightLoad : heavyLoad);
    this.#epoch = (await this.#cluster.ledger.readVm(guest.vm))?.epoch ?? 0;
    const sentBefore = await this.#sentBytes();
    this.#clock.end('load');
    const { migration, reached, faultEndMs, twice, took, changes, sentByFault, place } =
      await this.#disturb(guest);
    this.#clock.end('fault');
    this.#tell('waiting for the end');
    const after = await recover(
      { cluster: this.#cluster, guest, migration, faultEndMs, place, bootIdBefore: before.bootId });
    const repeated = this.#cell?.fault === 'late' && after.endedMs !== null
      ? await this.#repeat(guest, migration, sayLate) : null;
    this.#clock.end('recovery');
    const isBack = outlastsItsLease(this.#cell) && after.owner === this.#cluster.source.name
      && after.status?.bootId !== before.bootId;
    const copies = watch.end(isBack ? `h${this.#cluster.source.number}-v` : null);
    const bytesSent = await this.#sentBytes() - sentBefore;
    const bytesChanged = await changes;
    const look = await lookAt(guest.outside, before, after.status);
    const { count: beaconCount, torn } = await beacons.end();
    this.#clock.end('check');
    // An outcome cannot tell of a failover that follows it.
    const isOvertaken = isBack && isAfterSettle(this.#cell) && after.told === 'completed';
    const judgement = judge({
      cell: took ? this.#cell : null, reached, ended: after.endedMs !== null,
      onTarget: after.owner === this.#cluster.target.name,
      bootIdBefore: before.bootId, bootId: after.status?.bootId ?? null,
      ...copies, ...look, torn, orphans: after.orphans, toldCompleted: after.told === 'completed',
      contradiction: repeated ?? twice ?? (isOvertaken ? null : after.contradiction),
    });
    return {
      cell: this.#cell, ...judgement, ...copies,
      runningCopiesMax: mayLeaveZombie(this.#cell)
        ? copies.effectiveMax : Math.max(copies.vcpuRunningMax, copies.effectiveMax),
      lostWrites: look.lostWrites, beaconCount,
      recoveredMs: after.recoveredMs, endedMs: after.endedMs,
      goesOnMs: this.#cell === null ? null : after.goesOnMs,
      bytesSent, bytesChanged, told: after.told, took,
      bytesSentAgain: judgement.outcome !== 'completed' ? bytesSent
        : baselineBytes === null ? null : sentAgain({
          baselineBytes, bytesChanged, byFault: sentByFault - sentBefore, inAll: bytesSent }),
    };
  }

  async #sentBytes(): Promise<number> {
    const { namespace, migrationInterface } = this.#cluster.source;
    return (await namespaceBytes(namespace, migrationInterface))?.sentBytes ?? 0;
  }

  /** Starts the move, hurts the victim at the phase; answers when the fault was over. */
  async #disturb(guest: CampaignGuest): Promise<{
    readonly migration: MigrationId; readonly reached: boolean; readonly faultEndMs: number;
    /** What requests that came twice have changed; null: nothing. */
    readonly twice: string | null;
    readonly took: boolean;
    /** Bytes that the guest wrote anew while the fault lasted. */
    readonly changes: Promise<number>;
    /** The counter of what the source sends, when the fault came. */
    readonly sentByFault: number;
    /** Where the move was then. */
    readonly place: string | null;
  }> {
    const { client, target } = this.#cluster;
    const { vm } = guest;
    const cell = this.#cell;
    const wasUnguarded = this.#cluster.pidsOf('source-guard', vm).length === 0;
    const way = cell === null ? null : wayTo(cell.phase);
    const first = way === null ? null : await this.#cluster.arm(way.point, vm);
    const held = cell === null || cell.phase === 'memory' || cell.phase === 'post-copy'
      ? null : await this.#cluster.arm(cell.phase, vm);
    const { migration } = await startMigration(client, {
      version: 1, vm, target: hostName(target.name), policy: this.#policy,
      request: this.#cluster.freshRequest(),
    });
    if (cell === null) {
      return {
        migration, reached: true, faultEndMs: performance.now(), twice: null, took: true,
        changes: Promise.resolve(0), sentByFault: 0, place: null,
      };
    }
    this.#tell(`waiting for ${cell.phase}`);
    if (way !== null && first !== null && await within(first.reached, reachMsMax) === true) {
      await kill({
        cluster: this.#cluster, vm, victim: way.victim, fault: 'sigkill', release: () => undefined,
      });
      first.release();
    }
    const isHeld = await this.#reach(migration, guest, held);
    this.#clock.end('reach');
    const [changes, place] = await Promise.all([
      this.#cluster.changesOf(vm), placeOfMove(client, migration)]);
    const reached = isHeld && (way !== null || !await this.#isTakenBack(migration));
    let twice: string | null = null;
    let took = true;
    let sentByFault: Promise<number> | null = null;
    const release = (): void => {
      // Not before: a move that is held sends the same few pages all the time.
      sentByFault ??= this.#sentBytes();
      held?.release();
    };
    if (reached) {
      this.#tell(nameOfCell(cell));
      if (cell.fault === 'duplicate') twice = await this.#repeat(guest, migration, sayTwice);
      else if (cell.fault !== 'late') {
        took = !this.#isVictimGone(cell, guest, wasUnguarded)
          && await hurt({ cluster: this.#cluster, vm, ...cell, release });
      }
    }
    release();
    if (way !== null) await this.#cluster.restart(way.victim);
    const faultEndMs = performance.now();
    if (held === null) {
      void within(commandMigration(client, migration, {
        kind: 'set-bandwidth', bandwidthBytesPerSecond: 0 }), 10_000);
    }
    return {
      migration, reached, faultEndMs, twice, took, changes: changes.end(), place,
      sentByFault: await (sentByFault ?? this.#sentBytes()),
    };
  }

  /** A source takes its VM back from a target that is held too long, which ends the phase. */
  async #isTakenBack(migration: MigrationId): Promise<boolean> {
    const end = await this.#cluster.ledger.migrationEnd(migration);
    return end === 'aborted' || end === 'reverted';
  }

  /** The runner removes a settled source by itself, and an earlier run may have killed a guard. */
  #isVictimGone(cell: Cell, { vm }: CampaignGuest, wasUnguarded: boolean): boolean {
    if (cell.victim === 'source-guard' && wasUnguarded) return true;
    return (cell.victim === 'source-vmm' || cell.victim === 'source-guard') && isAfterSettle(cell)
      && this.#cluster.pidsOf(cell.victim, vm).length === 0;
  }

  async #repeat(
    { vm }: CampaignGuest, migration: MigrationId, say: typeof sayTwice,
  ): Promise<string | null> {
    return await this.#cluster.asControl((ledger) => say(ledger, {
      vm, migration, epoch: this.#epoch, target: this.#cluster.target.name }));
  }

  async #reach(
    migration: MigrationId, guest: CampaignGuest, held: ArmedPoint | null,
  ): Promise<boolean> {
    if (held !== null) return await within(held.reached, reachMsMax) === true;
    const { client } = this.#cluster;
    const sends = await pollUntil(async () => {
      const view = await within(viewMigration(client, migration), 5_000);
      const { phase, bytesOnWire = 0 } = view?.status.progress ?? {};
      return phase === 'memory' && bytesOnWire >= mib ? true : null;
    }, { timeoutMs: reachMsMax });
    if (sends === null || this.#cell?.phase === 'memory') return sends === true;
    await commandMigration(client, migration, { kind: 'post-copy-now' });
    return await pollUntil(async () => {
      const entry = await this.#cluster.entry(guest.vm);
      const hasStarted = entry?.owner === this.#cluster.target.name
        && entry.lastStarted === entry.epoch;
      return hasStarted && (entry.ready?.missingPageCount ?? 0) > 0 ? true : null;
    }, { timeoutMs: reachMsMax }) === true;
  }
}
