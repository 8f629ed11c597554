/**
 * A runner without VMMs. It has its own certificate, ledger connection and task queue, and asks the
 * ledger for what a real one does: heartbeats, leases, starts, switchovers and status reports.
 */
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import type { VmSteps } from '../../../activities/host-activities.ts';
import { CodedError } from '../../../contracts/failures.ts';
import {
  incarnation, type HostName, type Incarnation, type VmName,
} from '../../../contracts/identity.ts';
import type { LedgerKeeping } from '../../../contracts/ledger-group.ts';
import type { SessionOutcome, StepInput } from '../../../contracts/migration.ts';
import type { Ledger, LedgerEvent, VmEntry } from '../../../contracts/ownership.ts';
import { sharedDisks, type RunningVm } from '../../../contracts/runner.ts';
import { reportLimits } from '../../../contracts/status/reports.ts';
import { signTransferRecord } from '../../../runners/ownership/signing.ts';
import { sampleFacts } from './samples.ts';

/** Returns the entry after the last event; throws a refusal. */
export async function accepted(
  ledger: Pick<Ledger, 'propose'>, events: readonly LedgerEvent[],
): Promise<VmEntry> {
  const verdict = (await ledger.propose(events)).at(-1)!;
  if (!verdict.accepted) throw new CodedError(verdict.code, verdict.reason);
  return verdict.entry!;
}

/** The one digest of all simulated memory. */
const digest = '00'.repeat(16);
const nothing = async (): Promise<void> => {};

export class SimulatedHost {
  readonly name: HostName;
  /** The VMs that run here, each as of its start. */
  readonly running = new Map<VmName, VmEntry>();
  readonly ledger: Ledger & LedgerKeeping;
  readonly #keys = generateKeyPairSync('ed25519');
  readonly #join: LedgerEvent;

  constructor(name: HostName, ledger: Ledger & LedgerKeeping) {
    this.name = name;
    this.ledger = ledger;
    const publicKeyPem = String(this.#keys.publicKey.export({ type: 'spki', format: 'pem' }));
    this.#join = { kind: 'join-host', facts: sampleFacts(name), publicKeyPem };
  }

  /** One heartbeat. Returns how long each lease renewal took. */
  async beat(): Promise<number[]> {
    const entries = [...this.running.values()];
    const [timesMs] = await Promise.all([
      Promise.all(entries.map(async ({ vm, epoch }) => {
        const sentAtMs = performance.now();
        await this.ledger.propose([{ kind: 'renew', vm, epoch }]);
        return performance.now() - sentAtMs;
      })),
      accepted(this.ledger, [this.#join]), this.#report(entries),
    ]);
    return timesMs;
  }

  async #report(entries: readonly VmEntry[]): Promise<void> {
    const rows = entries.flatMap(({ vm, protection }) => (protection === undefined ? [] : {
      vm, repository: protection.repository, rpoMs: protection.rpoMs, state: 'replicating',
      newestPoint: { vm, branch: protection.branch, sequence: 1, capturedAtMs: Date.now(),
        consistency: 'crash', changedBytes: 0 },
      pointAgeMs: 0, lagMs: 0, missed: null, failure: null, progress: null, freezeProblem: null,
    }));
    for (let at = 0; at < rows.length; at += reportLimits.vmCountMax) {
      await this.ledger.reportStatus(
        { kind: 'replication', ageMs: 0, rows: rows.slice(at, at + reportLimits.vmCountMax) });
    }
  }

  async start(vm: VmName, epoch: number, imageStamp: number | null = null): Promise<Incarnation> {
    const known = this.running.get(vm);
    if (known?.epoch === epoch) return known.startedBy!;
    const id = incarnation(randomBytes(16).toString('hex'));
    const event = { kind: 'started', vm, epoch, incarnation: id, imageStamp } as const;
    this.running.set(vm, await accepted(this.ledger, [event]));
    return id;
  }

  #inspect(vm: VmName): RunningVm {
    const entry = this.running.get(vm);
    if (entry === undefined) throw new CodedError('vm/not-running', vm);
    const { machineType, cpuModel, vcpuCount, memoryBytes, nics, boot, failover } = entry.spec;
    return {
      version: 1, name: vm, host: this.name, runState: 'running', incarnation: entry.startedBy!,
      vmmPid: 0, qemuVersion: '7.2.0', machineType, cpuModel, vcpuCount, memoryBytes, nics, boot,
      failover, cpuFlags: [], exactnessObstacles: [], balloon: false,
      disks: sharedDisks(entry.spec).map(({ name, format, sizeBytes, volume: shared }) =>
        ({ name, nodeName: name, format, sizeBytes, path: name, buffered: true, shared })),
    };
  }

  async #attest(kind: 'quiesced' | 'ready', { vm, migration, epoch }: StepInput) {
    const record = signTransferRecord({
      version: 1, migration, epoch, digest, missingDigest: '', missingPageCount: 0, ioSequence: [],
    }, this.#keys.privateKey);
    return { record, entry: await accepted(this.ledger, [{ kind, vm, migration, epoch, record }]) };
  }

  async #switchOver(step: StepInput, target: SimulatedHost): Promise<SessionOutcome> {
    const { vm, migration, epoch } = step;
    this.running.delete(vm);
    const { record, entry } = await this.#attest('quiesced', step);
    await target.#attest('ready', step);
    await accepted(target.ledger, [{ kind: 'commit', vm, migration, epoch }]);
    const targetIncarnation = await target.start(vm, epoch + 1, entry.lastStarted);
    return { kind: 'handed-over', record, targetIncarnation, figures: {
      totalMs: 0, totalParts: null, mode: 'pre-copy', downtimeMs: 0, rounds: 1, bytesOnWire: 0,
      memoryBytesSent: 0, diskBytesSent: 0, postCopyFaults: 0, convergence: 'fits',
      downtimeParts: { stopMs: 0, lastPassMs: 0, deviceStateMs: 0, flushMs: 0, commitMs: 0,
        gateMs: 0, startedMs: 0, resumeMs: 0 },
    } };
  }

  /** The steps of a creation, a migration and a failover that succeed. */
  steps(hosts: ReadonlyMap<HostName, SimulatedHost>) {
    const sessions = new Map<string, Promise<SessionOutcome>>();
    return {
      createVmFiles: nothing, checkTarget: nothing, copyDisk: nothing,
      awaitEnding: async () => true, peekSession: async () => null, releaseSource: async () => null,
      tellHeardHosts: async () => [], verifyTarget: async () => ({ digest }),
      inspectVm: async ({ vm }) => this.#inspect(vm),
      prepareTarget: async () =>
        ({ peerAddress: '127.0.0.1', peerPort: 1, laneAddress: '127.0.0.1', lanePort: 1 }),
      startVm: async ({ vm, epoch }) =>
        ({ runState: 'running', epoch, incarnation: await this.start(vm, epoch) }),
      copyMemoryAndSwitchOver: (step) => {
        const session =
          sessions.get(step.migration) ?? this.#switchOver(step, hosts.get(step.target)!);
        sessions.set(step.migration, session);
        return session;
      },
    } satisfies Partial<VmSteps>;
  }
}
