/**
 * A world for `novacron` without processes or servers: scripted moves, an in-memory ledger view.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import type { World } from '../../cli/context.ts';
import { runCommandLine } from '../../cli/program.ts';
import type { Backend } from '../../client/backend.ts';
import { createClient, type NovaCron } from '../../client/novacron.ts';
import type { EvacuationView } from '../../client/temporal/evacuation.ts';
import type { LifecycleRequest } from '../../client/temporal/lifecycle.ts';
import { migrationsQuery, type MigrationRow } from '../../client/temporal/migration-list.ts';
import { evacuationProgress } from '../../contracts/evacuation-progress.ts';
import { defaultEvacuationPolicy } from '../../contracts/evacuation.ts';
import type {
  EvacuateHostInput, EvacuationCommand, EvacuationStatus, RefusedCommand,
} from '../../contracts/evacuation.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { GossipView } from '../../contracts/gossip-view.ts';
import type {
  FailoverHostInput, FailoverOutcome, FailoverSiteInput,
} from '../../contracts/host-failover.ts';
import { migrationId, vmName, type HostName, type MigrationId } from '../../contracts/identity.ts';
import type { LedgerBackup } from '../../contracts/ledger-backup.ts';
import type { LedgerGroupView, OwnerProof } from '../../contracts/ledger-group.ts';
import { defaultPolicy, migrationSearchAttributes } from '../../contracts/migration.ts';
import type {
  MigrateVmInput, MigrationOutcome, MigrationStatus, SessionCommand, SessionProgress,
} from '../../contracts/migration.ts';
import type { MigrationPlan, PlanMigrationInput } from '../../contracts/migration/plan.ts';
import type { HostView, LedgerEvent, VmEntry } from '../../contracts/ownership.ts';
import type { DiskSpec, VmSpec } from '../../contracts/runner.ts';
import type { FailbackOutcome, FailbackSiteInput } from '../../contracts/sites/failback.ts';
import type { SiteGroupView } from '../../contracts/sites/group.ts';
import type { ReprotectionOutcome, ReprotectVmInput } from '../../contracts/sites/reprotection.ts';
import type { LifecycleOutcome } from '../../contracts/vm-lifecycle.ts';
import { installationRoot } from '../../lib/installation.ts';
import { fakeTemporal, temporalError } from '../support/fake-temporal.ts';

export const spec: VmSpec = {
  version: 1, name: vmName('db'), vcpuCount: 2, memoryBytes: 1 << 30,
  machineType: 'pc-i440fx-7.2', cpuModel: 'qemu64', failover: 'none',
  disks: [{ name: 'data', format: 'raw', sizeBytes: 1 << 30, sourceImage: null, volume: 'local' }],
  nics: [{ name: 'eth0', macAddress: '52:54:00:00:00:01', address: '198.18.1.10/24',
    segment: 'lab' }],
  boot: { kind: 'disk', firmware: 'bios', cloudInitUserData: null },
};

export const sharedDisk: DiskSpec = {
  name: 'data', format: 'raw', sizeBytes: 1 << 30, sourceImage: null,
  volume: {
    kind: 'shared', name: 'db-data', server: { name: 'store', address: '198.18.0.3', port: 7500 },
  },
};

export const entryOf = (more: Partial<VmEntry> = {}): VmEntry => ({
  version: 1, vm: vmName('db'), phase: 'owned', epoch: 3, owner: 'h1' as HostName, previous: null,
  migration: null, target: null, lastStarted: 3, startedBefore: 2, startedBy: null,
  diskHolder: 'h1' as HostName, quiesced: null, ready: null, postCopyAllowed: true,
  commitDelegated: true, desired: 'running', spec, cause: 'started by host/h1',
  changedAtMs: 1_000_000, ...more,
});

export const hostOf = (name: string, more: Partial<HostView> = {}): HostView => ({
  version: 1, publicKeyPem: '', cordoned: false, joinedAtMs: 0, changedAtMs: 0, silentForMs: 500,
  facts: { version: 1, name, migrationAddress: '198.18.2.11', peerPort: 7410, lanePort: 7411,
    segments: ['lab'], accelerator: 'tcg', qemuVersion: '7.2.0', machineTypes: [],
      kernelRelease: '6.18',
    memoryBytes: 8 * (1 << 30), diskFreeBytes: 1 << 30, cpuFlags: [], features: [] },
  ...more,
});

export const progressOf = (more: Partial<SessionProgress> = {}): SessionProgress => ({
  version: 1, phase: 'memory', paused: false, round: 0, bytesPlanned: 1000, bytesDone: 0,
  bytesOnWire: 0, diskBytesTotal: 0, diskBytesDone: 0, dirtyBytesPerSecond: 0,
  sendBytesPerSecond: 100, etaMs: null, estimatedDowntimeMs: null, convergence: '',
  mirrorMode: 'none', ...more,
});

export const migration = migrationId(vmName('db'), 'r1' as MigrateVmInput['request']);

export const statusOf = (more: Partial<MigrationStatus> = {}): MigrationStatus => ({
  size: null,
  version: 1, phase: 'copy-memory', vm: vmName('db'), source: 'h1' as HostName,
  target: 'h2' as HostName, engine: 'direct', percent: 4, pointOfNoReturnPassed: false,
  policy: defaultPolicy, progress: null, waitingFor: null, outcome: null, ...more,
});

export const completedOf = (more: object = {}): MigrationOutcome => ({
  version: 1, kind: 'completed', migration, vm: vmName('db'), source: 'h1' as HostName,
  target: 'h2' as HostName, digest: 'd', epochBefore: 3, epochAfter: 4, warnings: [],
  figures: {
    totalMs: 2345.6, downtimeMs: 13, rounds: 4, bytesOnWire: 123_456_789,
    memoryBytesSent: 120_000_000, diskBytesSent: 0, postCopyFaults: 0,
      convergence: 'fits the budget',
    downtimeParts: { stopMs: 1.5, lastPassMs: 3, deviceStateMs: 2, flushMs: 0.5, ledgerMs: 4,
      gateMs: 0.75, resumeMs: 1.25 } as unknown as never,
  },
  ...more,
} as unknown as MigrationOutcome);

export const planOf = (more: object = {}, prediction: object = {}): MigrationPlan => ({
  version: 1, kind: 'planned', vm: vmName('db'), source: 'h1' as HostName,
  target: 'h2' as HostName, obstacles: [], keptBytes: 0,
  survey: {
    memoryBytes: 200_000_000, diskBytes: 500_000_000, gaps: [],
    writes: { watchedMs: 3_000, dirtyBytesPerSecond: 20e6, workingSetBytes: 40e6 },
    link: { bytesPerSecond: 100e6, from: 'measured', ageMs: 0 }, sendBytesPerSecond: 180e6,
    prediction: { outlook: 'ends', totalMs: 8_300, downtimeMs: 45, ...prediction },
  },
  ...more,
} as MigrationPlan);

export const evacuationStatusOf = (more: Partial<EvacuationStatus> = {}): EvacuationStatus => ({
  version: 1, host: 'h1' as HostName, request: 'r' as MigrateVmInput['request'], phase: 'moving',
  paused: false, policy: defaultEvacuationPolicy, rows: [], opensAtMs: null, waitingFor: null,
  startedAtMs: 0, cancelledBy: null, outcome: null, ...more,
});
/** A look at it, with the figures that follow from its rows. */
export const evacuationViewOf = (
  more: Partial<EvacuationStatus> = {}, closedAs: string | null = null,
): EvacuationView => {
  const [status, moves] = [evacuationStatusOf(more), new Map()];
  return { status, moves, closedAs, progress: evacuationProgress(status, moves, 10_000) };
};

/** What the fake answers; tests change it before they run a command. */
export interface Scene {
  entries: VmEntry[];
  hosts: HostView[];
  /** Views (or failures to get one) in order, the last again and again; null: no such move. */
  statuses: (MigrationStatus | Error)[] | null;
  outcome: MigrationOutcome | Error | null;
  rows: MigrationRow[];
  lifecycle: LifecycleOutcome | null;
  /** Replaces the whole side by an error. */
  temporalFails: Error | null;
  ledgerFails: Error | null;
  /** Lists of revoked certificates that the ledger was handed, packed. */
  revocationLists: string[];
  files: Record<string, string>;
  localHosts: Record<string, { imageDirectories: string[] }>;
  columns: number | null;
  commandName: string;
  /** Target of the run that a request already stands for; null: of this very request. */
  startedTarget: string | null;
  started: MigrateVmInput[];
  plan: MigrationPlan | null;
  planned: PlanMigrationInput[];
  gossip: readonly GossipView[];
  commands: SessionCommand[];
  proposals: LedgerEvent[];
  /** Null: the ledger is alone. */
  group: LedgerGroupView | null;
  votersWanted: (readonly number[])[];
  leadsWanted: number[];
  leadFails: Error | null;
  proof: OwnerProof | Error | null;
  backup: LedgerBackup | Error;
  lifecycleRequests: LifecycleRequest[];
  /** Looks at an evacuation in order, the last again and again; null: there is none. */
  evacuation: (EvacuationView | Error)[] | null;
  evacuations: EvacuateHostInput[];
  evacuationCommands: EvacuationCommand[];
  refused: RefusedCommand[];
  failovers: (FailoverHostInput | FailoverSiteInput)[];
  failover: FailoverOutcome | null;
  /** Looks at it that show its rows before it has ended. */
  failoverLooks: number;
  failbacks: FailbackSiteInput[];
  failback: FailbackOutcome;
  reprotections: ReprotectVmInput[];
  reprotection: ReprotectionOutcome | null;
  sites: SiteGroupView | null;
  programs: { script: string; argv: readonly string[] }[];
  /** Programs really run, and their exit codes count; else it is 4. */
  runsPrograms: boolean;
  /** Ctrl-C comes when the command has begun so many waits for it. */
  interruptedWait: number;
}

export const scene = (more: Partial<Scene> = {}): Scene => ({
  entries: [entryOf()], hosts: [hostOf('h1'), hostOf('h2', { cordoned: true })],
  statuses: [statusOf()], outcome: null, rows: [], lifecycle: null, temporalFails: null,
  ledgerFails: null, revocationLists: [], files: {}, localHosts: {}, columns: null, commandName: 'novacron',
  startedTarget: null, started: [],
  plan: null, planned: [], gossip: [], commands: [],
    proposals: [], group: null, votersWanted: [], leadsWanted: [], leadFails: null, proof: null,
    backup: new Error('no backup in this scene'),
  lifecycleRequests: [], evacuation: null, evacuations: [], evacuationCommands: [], refused: [],
  failovers: [], failover: null, failoverLooks: 0,
  sites: null, reprotections: [], reprotection: null,
  failbacks: [], failback: { version: 1, rows: [], failure: null },
  programs: [], runsPrograms: false, interruptedWait: Infinity, ...more,
});

function temporalOf(on: Scene): Client {
  let looks = 0;
  let evacuationLooks = 0;
  const view = (): MigrationStatus => {
    if (on.statuses === null) throw new CodedError('migration/unknown', migration);
    const status = on.statuses[Math.min(looks, on.statuses.length - 1)];
    looks += 1;
    if (status instanceof Error) throw status;
    if (status === undefined) throw new CodedError('migration/unknown', migration);
    return status;
  };
  const isShown = (): boolean => on.statuses === null || looks >= on.statuses.length;
  const evacuationNow = () => on.evacuation?.[Math.min(evacuationLooks, on.evacuation.length) - 1];
  const attributesOf = (row: object) => Object.fromEntries(
    Object.entries(migrationSearchAttributes).map(([key, name]) => [name, [(row as any)[key]]]));
  const types = new Map<string, string>();
  const typeOf = (id: string) => types.get(id) ?? (id.startsWith('evacuate/') ? 'evacuateHost' : id.startsWith('migrate/') ? 'migrateVm' : '');
  const isFailover = (id: string) => /^failover(Host|Site)$/.test(typeOf(id));
  return fakeTemporal({
    start: (type, { workflowId, args: [{ throwOnFailure: _, ...input }] }) => {
      types.set(workflowId, type);
      const inputs = {
        migrateVm: on.started, planMove: on.planned, evacuateHost: on.evacuations, failoverHost: on.failovers,
        failoverSite: on.failovers, failbackSite: on.failbacks, reprotectVm: on.reprotections,
      }[type] as object[] | undefined;
      if (inputs) inputs.push(input);
      else on.lifecycleRequests.push({ step: workflowId.split('/')[0], input });
      if (inputs === on.failovers && inputs.length > 1) throw temporalError('WorkflowExecutionAlreadyStartedError');
    },
    describe: (id) => (typeOf(id) === 'evacuateHost'
      ? { status: { name: (evacuationNow() as EvacuationView | undefined)?.closedAs?.toUpperCase() ?? 'RUNNING' } }
      : { searchAttributes: attributesOf({ target: on.startedTarget }),
        raw: { pendingActivities: [{ activityType: { name: 'copyDisk' }, attempt: 1 }] } }),
    query: (id) => {
      if (isFailover(id)) {
        on.failoverLooks -= 1;
        return { rows: on.failover?.rows ?? [] };
      }
      if (typeOf(id) !== 'evacuateHost' && on.evacuation === null) return view();
      if (typeOf(id) === 'evacuateHost') evacuationLooks += 1;
      const seen = evacuationNow();
      if (seen instanceof Error) throw seen;
      const status = typeOf(id) === 'evacuateHost' ? seen?.status : seen?.moves.get(id as MigrationId);
      if (status === undefined) throw temporalError('WorkflowNotFoundError');
      return status;
    },
    update: (id, command) => {
      const isEvacuation = typeOf(id) === 'evacuateHost';
      (isEvacuation ? on.evacuationCommands : on.commands).push(command);
      return isEvacuation ? evacuationStatusOf({ refused: on.refused }) : view();
    },
    result: async (id, signal) => {
      if (typeOf(id) === 'migrateVm') {
        while (on.outcome === null || !isShown()) await delay(1, null, { signal });
        if (on.outcome instanceof Error) throw on.outcome;
        return on.outcome;
      }
      if (isFailover(id)) {
        while (on.failover === null || on.failoverLooks > 0) await delay(1, null, { signal });
        return on.failover;
      }
      const outcome = { planMove: on.plan, failbackSite: on.failback, reprotectVm: on.reprotection }[typeOf(id)] ?? on.lifecycle;
      if (outcome === null) throw temporalError('WorkflowFailedError', new Error(`no outcome of ${id} in this scene`));
      return outcome;
    },
    canonicalId: (id) => (id === 'nightly:1' ? migration : null),
    list: (query) => on.rows
      .filter(({ vm, outcome }) => [null, vm].some((name) => [false, outcome === 'running']
        .some((openOnly) => query === migrationsQuery({ vm: name, openOnly }))))
      .map((row) => ({
        workflowId: row.migration, searchAttributes: attributesOf(row), status: { name: row.outcome.toUpperCase() },
        startTime: new Date(row.startedAtMs), closeTime: row.closedAtMs === null ? undefined : new Date(row.closedAtMs),
      })),
  });
}

const proofOf = ({ proof }: Scene): OwnerProof | null => {
  if (proof instanceof Error) throw proof;
  return proof;
};

const backupIn = ({ backup }: Scene): LedgerBackup => {
  if (backup instanceof Error) throw backup;
  return backup;
};

function backendOf(on: Scene): Backend {
  const temporal = temporalOf(on);
  return {
    config: async () => ({ version: 1, temporal: { address: '127.0.0.1:7233', namespace: 'default',
      tls: null, uiUrl: 'http://127.0.0.1:8233' }, payloadKeysPath: null, ledger: { address: '127.0.0.1', port: 1, others: [] },
    tls: { certPath: '/c', keyPath: '/k', caPath: '/a' }, revokedPath: '/r', cloudDir: '/clouds', hosts: on.localHosts,
    ...(on.sites && { site: { voices: [] } }) }),
    temporal: async () => {
      if (on.temporalFails !== null) throw on.temporalFails;
      return temporal;
    },
    ledger: async () => {
      if (on.ledgerFails !== null) throw on.ledgerFails;
      return {
        readVm: async (vm) => on.entries.find((entry) => entry.vm === vm) ?? null,
        listVms: async () => on.entries,
        listHosts: async () => on.hosts,
        readReports: async (kind) => (kind === 'gossip' ? on.gossip : []) as never,
        listRepositories: async () => [],
        readRecords: async () => ({ revision: '0', records: [] }), readFirewalls: async () => [],
        propose: async (events) => {
          on.proposals.push(...events);
          return events.map(() => ({ accepted: true as const, changed: true, index: 1,
            entry: null }));
        },
        migrationEnd: async (_: MigrationId) => null,
        proveOwner: async () => proofOf(on),
        takeBackup: async () => backupIn(on),
        newerRevocations: async () => null,
        publishRevocations: async (packed) => {
          on.revocationLists.push(packed);
          return true;
        },
        close: async () => {},
      };
    },
    keeping: async () => ({
      readGroup: async () => on.group,
      proveOwner: async () => proofOf(on),
      takeBackup: async () => backupIn(on),
      publishRevocations: async () => false,
      reportStatus: async () => 'wanted',
      newerRevocations: async () => null,
      listHeartbeats: async () => [],
      pollHost: async () => null,
      listProjects: async () => [],
      readRecords: async () => ({ revision: '0', records: [] }), readFirewalls: async () => [],
      readJournal: async () => null,
      readVmKey: async () => ({ key: '', id: '' }),
      volumePermits: async (queries) => queries.map(() => null),
      reportHealth: async () => null,
      updateCopy: async () => [],
      reconcile: async () => ({ restore: null, awaitedHosts: [], held: [] }),
      transferLead: async (to) => {
        on.leadsWanted.push(to);
        if (on.leadFails !== null) throw on.leadFails;
        if (on.group === null) throw new CodedError('input/invalid', 'this ledger is alone');
        // At the second look nobody decides, at the third the other one does.
        if (on.leadsWanted.length === 2) throw new CodedError('ownership/unreachable', 'replaced');
        return { ...on.group, members: on.group.members.map((one) =>
          (on.leadsWanted.length < 3 ? one : { ...one, decides: one.id === to })) };
      },
      changeMembers: async (voters) => {
        on.votersWanted.push(voters);
        if (on.group === null) throw new CodedError('input/invalid', 'this ledger is alone');
        // Each wish is there at the second look.
        const isThere = on.votersWanted.length > 1;
        return { ...on.group, wanted: isThere ? null : voters };
      },
    }),
    site: async () => ({
      look: async () => {
        if (on.sites === null) throw new CodedError('input/invalid', 'no site in this scene');
        return on.sites;
      },
    }),
    close: async () => {},
  };
}

/** The typed client in a scene, on a clock that each sleep advances. */
export function clientIn(on: Scene): NovaCron {
  let nowMs = 2_000_000;
  const sleep = async (ms: number): Promise<void> => {
    nowMs += ms;
    await delay(0);
  };
  const world = { environment: { USER: 'ada' }, now: () => nowMs, sleep, randomText: () => 'abc123' };
  return createClient({ backend: backendOf(on), world, optionName: (key) => key }).client;
}

/** Runs a command line in a scene. `last` is the parsed last line of stdout. */
export async function novacron(on: Scene, ...argv: string[]): Promise<{
  code: number; stdout: string; stderr: string; last: Record<string, unknown>;
}> {
  let stdout = '';
  let stderr = '';
  let waitCount = 0;
  const interruption = Promise.withResolvers<void>();
  const world: World = {
    stdout: { write: (text) => { stdout += text; }, columns: null },
    stderr: { write: (text) => { stderr += text; }, columns: on.columns },
    environment: { USER: 'ada' }, workingDirectory: '/', commandName: on.commandName,
    now: () => 2_000_000, sleep: () => delay(1), randomText: () => 'abc123',
    get interrupted() {
      if (++waitCount >= on.interruptedWait) interruption.resolve();
      return interruption.promise;
    },
    openBackend: () => backendOf(on),
    readSecret: async () => '',
    readTextFile: async (path) => {
      const text = on.files[path];
      if (text === undefined) throw new Error('ENOENT: no such file');
      return text;
    },
    runProgram: async (input) => {
      on.programs.push(input);
      if (!on.runsPrograms) return 4;
      const argv = [join(installationRoot, input.script), ...input.argv];
      return new Promise((resolve) => {
        execFile(process.execPath, argv, (error) => resolve(Number(error?.code ?? 0)));
      });
    },
    joinConsole: async () => 'escape',
  };
  const code = await runCommandLine({ argv, world });
  let last: Record<string, unknown> = {};
  try {
    last = JSON.parse(stdout.trimEnd().split('\n').at(-1) ?? '') as Record<string, unknown>;
  } catch {
    // Text output: a test that wants JSON fails on what it looks for.
  }
  return { code, stdout, stderr, last };
}
