/**
 * The status that runners and control workers report to the ledger. It decides nothing, so the
 * ledger keeps it in memory and outside its log.
 */
import { z } from 'zod';
import { limits } from '../limits.ts';
import type { GossipView } from '../gossip-view.ts';
import { healthReportLimits, healthRow, type HealthReport } from '../health/status.ts';
import { timing } from '../limits.ts';
import type { ReplicationStatus } from '../recovery/protection.ts';

/** Feature of a runner that reports its status. */
export const statusReportFeature = 'status-reports';

export const reportTiming = {
  everyMs: timing.leaseRenewEveryMs,
  /** An edge link may be metered. A change of state is still reported at once. */
  edgeEveryMs: 30_000,
  /** A report is stale once its successor is this late. */
  lateMsMax: 6_000,
} as const;

export const reportLimits = {
  /** So many fit a frame with the longest texts. A host with more sends several reports. */
  vmCountMax: 25,
  cpuRowCountMax: 1_000,
  gossipedHostCountMax: 1_000,
  textCharactersMax: 500,
} as const;

const name = z.string().max(200).regex(/^[!-~]+$/);
/** A terminal will show it, so it has no control characters. */
const text = z.string().transform((value) =>
  value.slice(0, reportLimits.textCharactersMax).replace(/\p{Cc}+/gu, ' '));

const failure = z.object({ code: name, message: text, detail: text, remedy: text });
const excludedDisks = z.array(name.max(40)).max(2 * limits.diskCountMax).optional();

const replicationRow = z.object({
  vm: name,
  repository: name,
  rpoMs: z.number().nullable(),
  state: name,
  newestPoint: z.object({
    vm: name, branch: name, sequence: z.number(), capturedAtMs: z.number(), consistency: name,
    changedBytes: z.number(), excludedDisks,
  }).nullable(),
  excludedDisks,
  pointAgeMs: z.number().nullable(),
  lagMs: z.number().nullable(),
  missed: z.object({ sinceMs: z.number(), reason: text }).nullable(),
  // An endless forecast has no JSON form, and must not cost the whole report.
  atRisk: z.object({ lowMs: z.number(), highMs: z.number() }).optional().catch(undefined),
  recoveryRisk: failure.optional(),
  failure: failure.nullable(),
  progress: z.object({ bytesDone: z.number(), bytesTotal: z.number() }).nullable(),
  freezeProblem: text.nullable(),
});

const gossipRow = z.object({
  host: name,
  isUp: z.boolean(),
  room: z.object({
    memoryFreeBytes: z.number(), coreCount: z.number(), load: z.number(), ageMs: z.number(),
  }).nullable(),
});

/** The mean use of a VM's vCPUs between two samples of its host. */
const cpuRow = z.object({ vm: name.max(40), percent: z.number().min(0) });
export type CpuRow = z.infer<typeof cpuRow>;

/** Unknown fields are dropped, so that a newer runner can report to an older ledger. */
export const statusReport = z.discriminatedUnion('kind', [
  z.object({
    kind: z.literal('replication'),
    /** How long ago the host began to collect the rows. */
    ageMs: z.number().min(0),
    rows: z.array(replicationRow).max(reportLimits.vmCountMax),
  }),
  z.object({
    kind: z.literal('gossip'),
    /** Null only asks whether the ledger wants this host's view. */
    heard: z.array(gossipRow).max(reportLimits.gossipedHostCountMax).nullable(),
  }),
  z.object({
    kind: z.literal('health'), rows: z.array(healthRow).max(healthReportLimits.vmCountMax),
  }),
  z.object({ kind: z.literal('cpu'), rows: z.array(cpuRow).max(reportLimits.cpuRowCountMax) }),
  z.object({ kind: z.literal('worker'), buildId: name }),
]);
export type StatusReport = z.infer<typeof statusReport>;

/** Whether the ledger wants the next report of that kind. An older ledger is `outdated`. */
export type ReportReply = 'wanted' | 'unwanted' | 'outdated';

/** What the ledger knows of the replication of one protected VM. */
export type ReplicationReport = { readonly vm: string } & (
  | { readonly kind: 'current'; readonly status: ReplicationStatus }
  /** The ledger's leader or the VM has just changed, and the next heartbeat brings a report. */
  | { readonly kind: 'awaited' }
  /** Its host is alive, but too old to report, or an edge host whose report is not due yet. */
  | { readonly kind: 'unreported' }
  /** `ageMs` is that of the last report, if there was one. */
  | { readonly kind: 'overdue'; readonly ageMs: number | null });

export interface Reports {
  readonly replication: ReplicationReport;
  readonly gossip: GossipView;
  /** One for each VM whose spec has `health`. */
  readonly health: HealthReport;
  /** The name of each of those that is unhealthy, or should run on a lost host. */
  readonly trouble: string;
  /** One for each member of a pool that has a recent sample. */
  readonly cpu: CpuRow;
  /** The build of a control worker that polls Temporal. */
  readonly worker: string;
}

/** A read may name so many VMs; one that names none gets all. */
export const namedVmCountMax = 1_000;
