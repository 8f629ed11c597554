/**
 * What a host runner counts for Prometheus: VMs here, moves under way, and how the moves away from
 * here ended. Decides names and buckets; what a move is worth telling users is progress, not this.
 */
import { Counter, Gauge, Histogram } from 'prom-client';
import type { Registry } from 'prom-client';
import type { HostOperations } from '../../activities/host-operations.ts';
import type { SessionOutcome, TransferStats } from '../../contracts/migration.ts';
import type { BaselineStore } from './baselines/baseline-store.ts';
import type { RegionalCache } from './baselines/regional-cache.ts';

/** Around the downtimes that budgets ask for, seconds. */
const downtimeBuckets = [0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5];
/** From an idle guest to a large one over a thin link, seconds. */
const moveBuckets = [1, 2, 5, 10, 30, 60, 300, 1_800, 7_200];
const millisASecond = 1_000;
/** Measured over foreseen: 1 is right, a quarter off is the aim. */
const predictionBuckets = [0.25, 0.5, 0.75, 0.9, 1.1, 1.25, 1.5, 2, 4];

/** Where the present figures come from. */
export interface HostStats {
  /** VMs whose VMM lives; must not ask a VMM, which may stand still. */
  readonly livingVmCount: () => Promise<number>;
  readonly openMoveCount: () => number;
  readonly baselines: Pick<BaselineStore, 'heldBytes' | 'hitCount' | 'missCount'>;
  readonly regionalCache: RegionalCache | null;
}

/** Notes how one move away from here ended. */
export type NoteMigration = (outcome: SessionOutcome) => void;

function registerBaselines(registry: Registry, baselines: HostStats['baselines']): void {
  const registers = [registry];
  new Gauge({
    name: 'novacron_baseline_bytes', registers, labelNames: ['place'],
    help: 'Kept here of VMs that left, to be compared with when they come back',
    async collect() {
      const { memory, disk } = await baselines.heldBytes();
      this.set({ place: 'memory' }, memory);
      this.set({ place: 'disk' }, disk);
    },
  });
  new Counter({
    name: 'novacron_baseline_lookups_total', registers, labelNames: ['found'],
    help: 'VMs that were prepared for here, by whether something of theirs was kept',
    collect() {
      this.reset();
      this.inc({ found: 'yes' }, baselines.hitCount);
      this.inc({ found: 'no' }, baselines.missCount);
    },
  });
}

function registerRegionalCache(registry: Registry, cache: RegionalCache): void {
  const registers = [registry];
  new Gauge({
    name: 'novacron_regional_cache_bytes', registers,
    help: 'Base images in the regional cache, when this host last looked',
    collect() { this.set(cache.heldBytes); },
  });
  new Counter({
    name: 'novacron_regional_cache_events_total', registers, labelNames: ['event'],
    help: 'What this host has found in the regional cache, and done to it',
    collect() {
      this.reset();
      for (const [event, count] of Object.entries(cache.counts)) this.inc({ event }, count);
    },
  });
}

/** How honest the figures were that each move began with. */
function registerPredictions(registry: Registry): (figures: TransferStats) => void {
  const error = new Histogram({
    name: 'novacron_move_prediction_ratio', registers: [registry], buckets: predictionBuckets,
    labelNames: ['figure'],
    help: 'Total and downtime of moves away from here over what was foreseen at their start',
  });
  return ({ predicted, totalMs, downtimeMs }) => {
    const note = (figure: string, measured: number, foreseen?: number | null): void => {
      if (typeof foreseen === 'number' && foreseen > 0) {
        error.observe({ figure }, measured / foreseen);
      }
    };
    note('total', totalMs, predicted?.totalMs);
    note('downtime', downtimeMs, predicted?.downtimeMs);
  };
}

/** Registers the figures. */
export function registerHostMetrics(registry: Registry, figures: HostStats): NoteMigration {
  const registers = [registry];
  new Gauge({
    name: 'novacron_vms', help: 'VMs of this host whose VMM lives', registers,
    async collect() { this.set(await figures.livingVmCount()); },
  });
  new Gauge({
    name: 'novacron_moves_open', help: 'Moves to and from this host that are under way', registers,
    collect() { this.set(figures.openMoveCount()); },
  });
  registerBaselines(registry, figures.baselines);
  if (figures.regionalCache !== null) registerRegionalCache(registry, figures.regionalCache);
  const ended = new Counter({
    name: 'novacron_moves_away_total', registers, labelNames: ['outcome', 'code'],
    help: 'Moves away from this host that ended; code is that of the failure',
  });
  const downtime = new Histogram({
    name: 'novacron_move_downtime_seconds', registers, buckets: downtimeBuckets,
    help: 'STOP at this host until RESUME at the target',
  });
  const duration = new Histogram({
    name: 'novacron_move_seconds', registers, buckets: moveBuckets,
    help: 'From the session\'s start until the hand-over was closed',
  });
  const wire = new Counter({
    name: 'novacron_move_wire_bytes_total', registers,
    help: 'Bytes at the socket of moves that were handed over, until then',
  });
  const held = new Counter({
    name: 'novacron_move_held_bytes_total', registers,
    help: 'Bytes of the same moves that were not sent, because the target held them',
  });
  const notePrediction = registerPredictions(registry);
  return (outcome) => {
    const code = outcome.kind === 'failed' ? outcome.failure.code : '';
    ended.inc({ outcome: outcome.kind, code });
    if (outcome.kind !== 'handed-over') return;
    downtime.observe(outcome.figures.downtimeMs / millisASecond);
    duration.observe(outcome.figures.totalMs / millisASecond);
    wire.inc(outcome.figures.bytesOnWire);
    held.inc(outcome.figures.bytesHeld ?? 0);
    notePrediction(outcome.figures);
  };
}

/** The same operations; each move that ends is noted once, however often its step is repeated. */
export function countedMigrations(operations: HostOperations, note: NoteMigration): HostOperations {
  /** Of each VM the attempt that was noted, until the VM has left or stays. */
  const noted = new Map<string, string>();
  return {
    ...operations,
    copyMemoryAndSwitchOver: async (input, call) => {
      const outcome = await operations.copyMemoryAndSwitchOver(input, call);
      const attempt = `${input.migration} ${input.endpoint.session ?? ''}`;
      if (noted.get(input.vm) !== attempt) note(outcome);
      noted.set(input.vm, attempt);
      return outcome;
    },
    releaseSource: async (input, call) => {
      const late = await operations.releaseSource(input, call);
      noted.delete(input.vm);
      return late;
    },
    abortSource: async (input, call) => {
      await operations.abortSource(input, call);
      noted.delete(input.vm);
    },
  };
}
