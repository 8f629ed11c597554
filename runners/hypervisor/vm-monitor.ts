/**
 * The VMM operations of a migration: stop and resume vCPUs, send and load device state. Each step
 * is confirmed by the VMM's event, never by the command's reply alone. The switchover decides their
 * order.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Engine } from '../../contracts/migration/engine.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { VmRunState } from '../../contracts/runner.ts';
import { QmpClient, QmpRefusal, type QmpEvent } from './qmp/client.ts';
import { migrateReply, statusReply } from './qmp/replies.ts';

/** Device state is 0.2-17 MB over a local socket: 2-20 ms; 10 s means that the VMM hangs. */
export const deviceStateTimeoutMs = 10_000;
/** vCPUs stop within a few ms, but `stop` also drains and flushes the disks before it replies. */
export const stopTimeoutMs = 10_000;
/**
 * The stream goes over local sockets: QEMU's default of 128 MiB/s would only lengthen the blackout.
 */
const deviceStateBytesPerSecond = 10_000_000_000;
/** The runner says when rounds end. QEMU's least limit leaves it guests that hardly write, ms. */
const qemuDowntimeLimitMs = 1;
/** A migration that was cancelled is over within a few of these, ms. */
const endPollMs = 5;

/** When vCPUs stopped or started, by both clocks. */
export interface VcpuStamp {
  /** The VMM's wall clock, microseconds since 1970. */
  readonly vmmStampUs: number;
  /** This process's monotonic clock when the event was read, ms. */
  readonly receivedAtMs: number;
}

/**
 * A running VMM as the switchover uses it. All methods may fail with vmm/gone, vmm/timeout or
 * vmm/protocol.
 */
export class VmMonitor {
  readonly qmp: QmpClient;

  constructor(qmp: QmpClient) {
    this.qmp = qmp;
  }

  /** The run state as a VmRunState. */
  async runState(): Promise<VmRunState> {
    const { status } = await this.qmp.execute('query-status', { reply: statusReply });
    return runStateOf(status);
  }

  /** Whether it has sent its state. Unlike a guest that sleeps, it then runs only after `cont`. */
  async isMigrated(): Promise<boolean> {
    const { status } = await this.qmp.execute('query-status', { reply: statusReply });
    return status === 'postmigrate';
  }

  /** Fails with disk/full if a write has paused the VM. A silent VMM passes. */
  async requireRoom(): Promise<void> {
    const reply = await this.qmp.execute('query-status', { reply: statusReply }).catch(() => null);
    if (reply !== null) refuseFullDisk(reply.status);
  }

  /**
   * Stops the vCPUs and resolves after the command's reply, when all guest block I/O is drained and
   * flushed. The stamp is that of the STOP event. The drain waits for a mirror's writes in flight,
   * and the VMM is unresponsive meanwhile; if the peer hangs, `cutMirror` fails the mirror and ends
   * the wait. Fails with disk/full if a write has paused the VM, and with vm/not-running if it is
   * not running for another reason.
   */
  async stopVcpus(timeoutMs: number = stopTimeoutMs): Promise<VcpuStamp> {
    return this.#switchVcpus({ command: 'stop', event: 'STOP', timeoutMs });
  }

  /**
   * Starts the vCPUs (also from `postmigrate`, whose disks the VMM then takes back) and resolves
   * with the RESUME event. A migration that holds the VM, left by a runner that died, is ended for
   * it. Failure: vm/start-failed when the VMM refuses.
   */
  async cont(): Promise<VcpuStamp> {
    const mark = this.qmp.eventCount;
    const start = (): Promise<VcpuStamp> =>
      this.#switchVcpus({ command: 'cont', event: 'RESUME', timeoutMs: stopTimeoutMs, mark });
    try {
      return await start().catch(async (error: unknown) => {
        if (!(error instanceof QmpRefusal && /not finalized/.test(error.description))) throw error;
        await this.endMigration();
        return start();
      });
    } catch (error) {
      if (error instanceof QmpRefusal) throw new CodedError('vm/start-failed', error.detail, error);
      throw error;
    }
  }

  async #switchVcpus({ command, event, timeoutMs, mark = this.qmp.eventCount }: {
    readonly command: 'stop' | 'cont'; readonly event: string; readonly timeoutMs: number;
    readonly mark?: number;
  }): Promise<VcpuStamp> {
    await this.qmp.execute(command, { timeoutMs });
    const [seen] = this.qmp.seenSince(event, mark);
    if (seen !== undefined) return stampOf(seen);
    // Events go out before the answer of the command that caused them; one more round trip proves
    // that there was none, i.e. that the VM was in that state already.
    const { status } = await this.qmp.execute('query-status', { reply: statusReply });
    const [late] = this.qmp.seenSince(event, mark);
    if (late !== undefined) return stampOf(late);
    refuseFullDisk(status);
    throw new CodedError('vm/not-running', `${command} changed nothing: QEMU reports ${status}`);
  }

  /**
   * Sets the capabilities of both sides: events on, no rate limit, and guest RAM in the stream only
   * for the stream engine, whose end waits for the disks. Everything else is switched off, because
   * capabilities persist between attempts.
   */
  async prepareMigration(engine: Engine = 'direct'): Promise<void> {
    const states: Readonly<Record<string, boolean>> = {
      'x-ignore-shared': engine === 'direct',
      events: true,
      'pause-before-switchover': engine === 'stream',
      'postcopy-ram': false,
      multifd: false,
      'auto-converge': false,
      'return-path': false,
    };
    await this.qmp.execute('migrate-set-capabilities', {
      arguments: {
        capabilities: Object.entries(states).map(([capability, state]) => ({ capability, state })),
      },
    });
    await this.qmp.execute('migrate-set-parameters', {
      arguments: {
        'max-bandwidth': deviceStateBytesPerSecond,
        ...(engine === 'stream' ? { 'downtime-limit': qemuDowntimeLimitMs } : {}),
      },
    });
  }

  /** Target: listens for the device state at `socketPath`, made by the VMM, one connection. */
  async armIncoming(socketPath: string): Promise<void> {
    await this.qmp.execute('migrate-incoming', { arguments: { uri: `unix:${socketPath}` } });
  }

  /**
   * Target: resolves once the device state is loaded; the VM is then paused. Call it before the
   * source sends. Failure: engine/failed.
   */
  async waitIncomingCompleted(timeoutMs: number = deviceStateTimeoutMs): Promise<QmpEvent> {
    const expected = this.#expectMigrationEnd(timeoutMs);
    try {
      const { status } = await this.qmp.execute('query-migrate', { reply: migrateReply });
      if (status === 'failed')
        throw new CodedError('engine/failed', 'the device state did not load');
      const seen =
        status === 'completed' ? this.qmp.seenSince('MIGRATION', 0).findLast(isEnd) : undefined;
      return checkedEnd(seen ?? (await expected.arrived));
    } finally {
      expected.cancel();
    }
  }

  /**
   * Source, after a stop: sends the device state to our listener at `socketPath` and returns the
   * bytes sent. The VM is then paused, and `cont` resumes it. A second send needs a `cont` in
   * between: QEMU 10 aborts on one that arrives before it has reached `postmigrate`. Failure:
   * engine/failed; the VM stays paused.
   */
  async migrateDeviceState(
    socketPath: string,
    timeoutMs: number = deviceStateTimeoutMs,
  ): Promise<{ readonly bytesSent: number; readonly event: QmpEvent }> {
    const expected = this.#expectMigrationEnd(timeoutMs);
    try {
      await this.qmp.execute('migrate', { arguments: { uri: `unix:${socketPath}` } });
      const event = await expected.arrived;
      if (event.data['status'] !== 'completed') throw await this.migrationFailure();
      const { ram } = await this.qmp.execute('query-migrate', { reply: migrateReply });
      return { bytesSent: ram?.transferred ?? 0, event };
    } catch (error) {
      if (error instanceof CodedError && error.code === 'vmm/timeout')
        await this.cancelDeviceState();
      throw error;
    } finally {
      expected.cancel();
    }
  }

  /** Source: gives up a device state that is on its way; nothing happens when none is. */
  async cancelDeviceState(): Promise<void> {
    await this.qmp.execute('migrate_cancel');
  }

  /**
   * Source: cancels a migration unless it is over, and waits until the VMM has let go of the VM.
   * One that the migration itself had stopped runs again then.
   */
  async endMigration(): Promise<void> {
    await this.cancelDeviceState();
    for (const until = performance.now() + stopTimeoutMs; performance.now() < until;) {
      const migration = await this.qmp.execute('query-migrate', { reply: migrateReply });
      const { status } = await this.qmp.execute('query-status', { reply: statusReply });
      const isOver = migration.status === undefined || ends.includes(migration.status);
      if (isOver && status !== 'finish-migrate') return;
      await sleep(endPollMs);
    }
    throw new CodedError('vmm/timeout', `a cancelled migration went on for ${stopTimeoutMs} ms`);
  }

  /** After RESUME: announces the VM's addresses to the switches. */
  async announceSelf(): Promise<void> {
    await this.qmp.execute('announce-self', {
      arguments: { initial: 50, max: 550, rounds: 5, step: 100 },
    });
  }

  #expectMigrationEnd(timeoutMs: number): ReturnType<QmpClient['expectEvent']> {
    return this.qmp.expectEvent('MIGRATION', { timeoutMs, match: isEnd });
  }

  /** Why the last migration did not complete, as engine/failed. */
  async migrationFailure(): Promise<CodedError> {
    const reply = await this.qmp.execute('query-migrate', { reply: migrateReply });
    return new CodedError('engine/failed', reply['error-desc'] ?? `device state ${reply.status}`);
  }
}

/** By default QEMU pauses only for a write without room, and passes other errors to the guest. */
function refuseFullDisk(status: string): void {
  if (status !== 'io-error') return;
  throw new CodedError('disk/full', 'the VM is paused, because the storage of its disks has no '
    + 'room for a write; it resumes by itself once there is room');
}

const ends = ['completed', 'failed', 'cancelled'];
const isEnd = (event: QmpEvent): boolean => ends.includes(String(event.data['status']));

function checkedEnd(event: QmpEvent): QmpEvent {
  if (event.data['status'] === 'completed') return event;
  throw new CodedError('engine/failed', `device state ${String(event.data['status'])}`);
}

const stampOf = (event: QmpEvent): VcpuStamp => ({
  vmmStampUs: event.vmmStampUs,
  receivedAtMs: event.receivedAtMs,
});

/** Maps QEMU's run states to VmRunState. */
export function runStateOf(status: string): VmRunState {
  switch (status) {
    case 'running':
      return 'running';
    case 'inmigrate':
      return 'incoming';
    case 'prelaunch':
    case 'paused':
    case 'postmigrate':
    case 'finish-migrate':
    case 'suspended':
    // Its disk had no room, or failed: the request is repeated when it goes on.
    case 'io-error':
      return 'paused';
    case 'shutdown':
      return 'stopped';
    default:
      return 'failed';
  }
}
