/** What a runner that has just started does with the post-copy of the one before it. */
import { pino } from 'pino';
import { beforeEach, describe, expect, it, vi } from 'vitest';
import { CodedError } from '../../../contracts/failures.ts';
import { hostName, incarnation, migrationId, requestId, vmName } from '../../../contracts/identity.ts';
import type { HostName } from '../../../contracts/identity.ts';
import type { StepInput } from '../../../contracts/migration.ts';
import type { TransferRecord, VmEntry } from '../../../contracts/ownership.ts';
import type { VmRunState } from '../../../contracts/runner.ts';
import type { FrozenRecord, SourceOptions, TargetOptions } from '../../data-plane/sessions.ts';
import { isLeasePaused } from '../fencing/lease-keeper.ts';
import type { HostContext } from '../host-context.ts';
import type { MigrationNote } from '../migration/ports.ts';
import { OutgoingMigrations, outlastsOutage, unattendedStep } from './outgoing-migrations.ts';
import { IncomingMigrations } from '../incoming/incoming-migrations.ts';
import { VmMutex } from '../vm/vm-mutex.ts';
import { VmOperations } from '../vm/vm-operations.ts';

vi.mock('../fencing/lease-keeper.ts', { spy: true });

const [h1, h2, vm] = [hostName('h1'), hostName('h2'), vmName('web')];
const migration = migrationId(vm, requestId('r1'));
const record: TransferRecord = {
  version: 1, migration, epoch: 4, digest: 'd1', missingDigest: 'm1', missingPageCount: 7,
  ioSequence: [], signature: 's',
};
const step: StepInput = { version: 1, migration, vm, source: h1, target: h2, epoch: 4 };
const lanes = { address: '192.0.2.2', port: 7402, count: 3, bandwidthBytesPerSecond: 9 };
const started = {
  version: 1, vm, phase: 'unsettled', epoch: 5, owner: h2, previous: h1, lastStarted: 5, migration,
  quiesced: record, ready: record, startedBy: incarnation('0'.repeat(32)), desired: 'running',
} as unknown as VmEntry;

/** A host with one VM, whose engine notes what is opened and is told how sessions end. */
class Stand {
  entry: VmEntry = started;
  note: MigrationNote | null = {
    version: 1, migration, side: 'source', epoch: 4, peer: h2, stage: 'handed-over', lanes };
  readonly targets: {
    options: TargetOptions; whole: PromiseWithResolvers<{ digest: string }>;
  }[] = [];
  readonly sources: {
    options: SourceOptions; record: FrozenRecord; served: PromiseWithResolvers<{ digest: string }>;
    failure: { code: string; detail: string } | null; closed: boolean;
  }[] = [];
  runState: VmRunState;
  readonly vms: VmOperations;
  canResume = true;
  missingPages = 3;
  nowMs = 0;
  killed = 0;
  removed = 0;
  /** A file that is there. */
  memoryPath = import.meta.filename;
  readonly moves: { readonly sources: OutgoingMigrations; readonly targets: IncomingMigrations };

  constructor(host: HostName) {
    // A VMM whose vCPUs wait for pages does not answer.
    this.runState = host === h1 ? 'paused' : 'failed';
    const context = {
      host, config: { tls: {} }, switchedOff: () => [], revoked: { revokedSerials: () => [] },
      log: pino({ level: 'silent' }),
      hypervisor: {
        identity: async () => ({
          memoryPath: this.memoryPath, uid: 7, incarnation: started.startedBy, imageStamp: 4 }),
        look: async () => ({ runState: this.runState, vmmPid: host === h1 ? 99 : null }),
        vmmPid: async () => 99,
        spec: async () => ({ memoryBytes: 4096, disks: [] }),
        paths: () => ({ directory: '/nonexistent', incomingSocket: '/r/in', runDirectory: '/r' }),
        forgetArrivals: async () => undefined,
        killVm: async () => { this.killed += 1; },
        deleteVm: async () => { this.removed += 1; },
      },
      forgetGates: async () => undefined, noteEnded: async () => undefined,
      seen: { of: () => undefined, isOverruled: () => false, forgetFiles: async () => {} },
      lanes: { resume: (options: TargetOptions) => this.#target(options) },
      engine: {
        resumeSource: (options: SourceOptions, frozen: FrozenRecord) =>
          this.#source(options, frozen),
      },
      readNote: async () => this.note,
      world: {
        host, ledger: {
          readVm: async () => this.entry,
          listHosts: async () => { throw new Error('the target is asked'); },
        }, nowMs: () => this.nowMs,
        sleep: async () => undefined, note: async () => undefined,
      },
    } as unknown as HostContext;
    const turns = new VmMutex();
    const vms = this.vms = new VmOperations(context, turns);
    this.moves = {
      sources: new OutgoingMigrations(context, turns, vms), targets: new IncomingMigrations(context, turns, vms),
    };
  }

  #target(options: TargetOptions): unknown {
    const whole = Promise.withResolvers<{ digest: string }>();
    whole.promise.catch(() => undefined);
    this.targets.push({ options, whole });
    return {
      waitMemoryIn: async () => {
        if (!this.canResume) throw new CodedError('engine/failed', 'it is of another move');
        return {};
      },
      waitWhole: () => whole.promise,
      snapshot: () => ({ state: 'post-copy', missingPages: this.missingPages }),
      close: async () => whole.reject(new CodedError('migration/cancelled', 'closed')),
    };
  }

  #source(options: SourceOptions, frozen: FrozenRecord): unknown {
    const served = Promise.withResolvers<{ digest: string }>();
    const source = { options, record: frozen, served, failure: null, closed: false };
    this.sources.push(source);
    return {
      connect: async () => undefined,
      servePostCopy: () => served.promise,
      snapshot: () => ({ failure: source.failure }),
      get isClosed() { return source.closed; },
      close: async () => { source.closed = true; },
    };
  }
}

beforeEach(() => { vi.mocked(isLeasePaused).mockReset(); });

describe('a restarted target of a post-copy', () => {
  let stand: Stand;
  beforeEach(() => { stand = new Stand(h2); });

  it('verifies only when every page is there, whoever asks', async () => {
    let digest: string | null = null;
    const verified = stand.moves.targets.verify(step).then((answer) => { digest = answer.digest; });
    await expect.poll(() => stand.targets.length).toBe(1);
    expect(stand.targets[0]?.options).toMatchObject({
      migration, epoch: 4, sourceIdentity: 'novacron://host/h1', memoryPath: stand.memoryPath,
      vmmPid: 99,
    });
    await new Promise((done) => { setImmediate(done); });
    expect(digest).toBeNull();
    stand.targets[0]?.whole.resolve({ digest: 'late' });
    await verified;
    expect(digest).toBe('d1');
    expect(stand.targets).toHaveLength(1);
  });

  it('never verifies what it can not take up', async () => {
    stand.canResume = false;
    await expect(stand.moves.targets.verify(step)).rejects.toMatchObject({ code: 'engine/failed' });
    expect(stand.moves.targets.has(vm)).toBe(false);
  });

  it('takes a post-copy up again that has failed; the step is repeated', async () => {
    await stand.moves.targets.resume(stand.entry);
    const verified = stand.moves.targets.verify(step);
    stand.targets[0]?.whole.reject(new CodedError('link/refused', 'garbage'));
    await expect(verified).rejects.toMatchObject({ code: 'migration/not-here' });
    await stand.moves.targets.sweep();
    expect(stand.targets).toHaveLength(2);
  });

  it('does not wait for its pages once a failover has given the VM to another host', async () => {
    await stand.moves.targets.resume(stand.entry);
    stand.entry = { ...started, phase: 'owned', epoch: 6, owner: h1 };
    await stand.moves.targets.sweep();
    expect([stand.moves.targets.has(vm), stand.removed]).toEqual([false, 1]);
  });

  it('ends a VM whose missing pages went down with the source, and no other', async () => {
    await stand.moves.targets.resume(stand.entry);
    const hello = { version: 1, kind: 'hello', migration, epoch: 4, imageLost: true } as const;
    stand.missingPages = 0;
    expect(stand.moves.targets.greet(hello, h1)).toMatchObject({ code: 'migration/past-return' });
    stand.missingPages = 3;
    expect(stand.moves.targets.greet(hello, h2)).toMatchObject({ code: 'link/refused' });
    expect(stand.killed).toBe(0);
    expect(stand.moves.targets.greet(hello, h1)).toMatchObject({ code: 'vm/memory-lost' });
    expect(stand.killed).toBe(1);
  });
});

describe('a restarted target that has all pages', () => {
  it.each<[VmEntry['phase'], VmRunState, (boolean | null)[], string]>([
    ['unsettled', 'paused', [false], 'migration/not-here'],
    ['unsettled', 'failed', [true, false], 'migration/not-here'],
    ['unsettled', 'failed', [false, true], 'migration/not-here'],
    ['unsettled', 'failed', [null, null], 'migration/not-here'],
    ['unsettled', 'failed', [false, false], 'vm/not-running'],
    ['owned', 'paused', [false], 'vm/not-running'],
    ['owned', 'failed', [true, true], 'vm/not-running'],
  ])('is %s and %s, its guard says %j about a lease pause: %s', async (phase, runState, answers, code) => {
    const stand = new Stand(h2);
    stand.entry = { ...started, phase, ready: { ...record, missingPageCount: 0 } };
    stand.runState = runState;
    vi.mocked(isLeasePaused).mockImplementation(async () => answers.shift() ?? null);
    await expect(stand.moves.targets.verify(step)).rejects.toMatchObject({ code });
  });
});

describe('a session that nobody attends', () => {
  it.each<[string, Partial<VmEntry>, Parameters<typeof unattendedStep>[2], string]>([
    ['copies', { phase: 'preparing', owner: h1 }, 'memory', 'abort'],
    ['hands over', { phase: 'preparing', owner: h1 }, 'switchover', 'leave'],
    ['serves pages', {}, 'post-copy', 'leave'],
    ['serves pages that nobody needs any more', { phase: 'owned' }, 'post-copy', 'release'],
    ['serves a VM that a failover has given back', { phase: 'owned', owner: h1 }, 'post-copy', 'abort'],
    ['has handed over', {}, 'ended', 'leave'], ['is settled', { phase: 'owned' }, 'ended', 'release'],
  ])('%s', (_what, changes, phase, then) => {
    expect(unattendedStep({ ...started, ...changes }, h1, phase)).toBe(then);
  });
  it.each([[0.2, 0.5, false], [20, 19, true], [20, 21, false], [600, 29, true], [600, 31, false]])(
    'has copied for %d minutes and waits %d for Temporal: %s', (copied, absent, waits) => {
      const move = { startedAtMs: 0, attendedAtMs: copied * 60_000 };
      expect(outlastsOutage(move, (copied + absent) * 60_000)).toBe(waits);
    });
  it('is of a VM that is gone', () => expect(unattendedStep(null, h1, 'memory')).toBe('release'));
});

describe('a restarted source of a post-copy', () => {
  let stand: Stand;
  beforeEach(() => { stand = new Stand(h1); });

  it('serves the frozen image to where its note leads, once', async () => {
    await stand.moves.sources.resume(stand.entry);
    await stand.moves.sources.resume(stand.entry);
    expect(stand.sources).toHaveLength(1);
    expect(stand.sources[0]?.record).toEqual({
      digest: 'd1', missingDigest: 'm1', missingPageCount: 7 });
    expect(stand.sources[0]?.options).toMatchObject({
      migration, epoch: 4, laneCount: 3, bandwidthBytesPerSecond: 9, vmmPid: 99,
      target: { address: '192.0.2.2', port: 7402, identity: 'novacron://host/h2' },
    });
    expect(stand.moves.sources.has(vm)).toBe(true);
  });

  it('tries again when serving has failed, and lets go when it is settled', async () => {
    await stand.moves.sources.resume(stand.entry);
    const first = stand.sources[0];
    if (first !== undefined) first.failure = { code: 'link/refused', detail: 'garbage' };
    await stand.moves.sources.sweep();
    expect(stand.sources.map(({ closed }) => closed)).toEqual([true, false]);
    await stand.moves.sources.closeAll();
    expect(stand.sources.map(({ closed }) => closed)).toEqual([true, true]);
  });

  it.each([[h1, 0], [h2, 1]])('lets go when a failover has ended it: it is on %s', async (owner, removed) => {
    await stand.moves.sources.resume(stand.entry);
    stand.entry = { ...started, phase: 'owned', epoch: 6, owner };
    stand.nowMs = 29_000;
    await stand.moves.sources.sweep();
    expect(stand.moves.sources.has(vm)).toBe(true);
    stand.nowMs = 30_000;
    await stand.moves.sources.sweep();
    expect([stand.moves.sources.has(vm), stand.sources[0]?.closed, stand.removed])
      .toEqual([false, true, removed]);
  });

  it('tells the target when its host went down under the image', async () => {
    stand.memoryPath = '/nowhere/web.ram';
    await expect(stand.moves.sources.resume(stand.entry)).rejects.toThrow('the target is asked');
    expect(stand.sources).toEqual([]);
  });

  it.each<[string, Partial<VmEntry>, number]>([
    ['keeps nothing of a VM that a failover has given away', { phase: 'owned' }, 1],
    ['keeps the image while the ledger may still give the VM back', {}, 0],
  ])('%s, when its move is undone', async (_what, changes, removed) => {
    stand.entry = { ...started, ...changes };
    await stand.moves.sources.abort(step);
    expect(stand.removed).toBe(removed);
  });

  it.each([
    [true, 6, 1], [false, 6, 0], [true, 4, 0],
  ])('starts a silent VMM only if its lease has stopped it (%s) and a revert has raised the epoch (%d)', async (isPaused, epoch, count) => {
    stand.entry = { ...started, phase: 'owned', epoch, lastStarted: 4, owner: h1 };
    stand.runState = 'failed';
    vi.mocked(isLeasePaused).mockResolvedValue(isPaused);
    const start = vi.spyOn(stand.vms, 'start').mockResolvedValue({ runState: 'running', incarnation: started.startedBy!, epoch });
    await stand.moves.sources.abort(step);
    expect(start).toHaveBeenCalledTimes(count);
  });

  it('touches nothing without a note, or while the VM may come back', async () => {
    stand.entry = { ...started, lastStarted: 4 };
    await stand.moves.sources.resume(stand.entry);
    stand.note = null;
    await expect(stand.moves.sources.resume(started)).rejects.toMatchObject({ code: 'internal' });
    expect(stand.sources).toEqual([]);
  });
});
