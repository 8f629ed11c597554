import { pino } from 'pino';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { hostName, vmName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import type { HostView, VmEntry } from '../../contracts/ownership.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import type { LifecycleOutcome } from '../../contracts/vm-lifecycle.ts';
import { abandonedVms, FailoverAttempts, unstartedVms, watchForFailover } from './failover-watch.ts';

const shared: VmSpec['disks'][number] = {
  name: 'data', format: 'raw', sizeBytes: 1 << 20, sourceImage: null,
  volume: {
    kind: 'shared', name: 'data', server: { name: 'store', address: '198.18.0.3', port: 7500 },
  },
};
const local: VmSpec['disks'][number] = { ...shared, name: 'root', volume: 'local' };

const entry = (more: Partial<VmEntry> = {}, of: Partial<VmSpec> = {}): VmEntry => ({
  vm: vmName('db'), phase: 'owned', owner: hostName('h1'), desired: 'running', epoch: 3,
  spec: {
    disks: [shared], failover: 'automatic',
    boot: { kind: 'kernel', kernel: '/k', initrd: null, commandLine: '' }, ...of,
  },
  ...more,
}) as VmEntry;
const host = (name: string, silentForMs: number): HostView =>
  ({ facts: { name }, silentForMs }) as HostView;

const silent = [host('h1', timing.failoverSilentMsMin + 1), host('h2', 500)];

describe('VMs whose host has gone silent', () => {
  it('are those that another host can start', () => {
    expect(abandonedVms(silent, [entry()])).toHaveLength(1);
    expect(abandonedVms(silent, [entry({ phase: 'preparing' })])).toHaveLength(1);
  });

  it.each([
    ['its host is heard from', entry({ owner: hostName('h2') })],
    ['no lease binds it', entry({}, { failover: 'none' })],
    ['a disk is local', entry({}, { disks: [shared, local] })],
    ['it has no disk at all', entry({}, { disks: [] })],
    ['its firmware keeps variables on its host', entry({}, {
      boot: { kind: 'disk', firmware: 'uefi', cloudInitUserData: null } })],
    ['it is to be stopped', entry({ desired: 'stopped' })],
    ['it is deleted', entry({ phase: 'absent' })],
  ])('are left alone when %s', (_why, one) => {
    expect(abandonedVms(silent, [one])).toEqual([]);
  });

  it('are none of a host that is only slow', () => {
    const slow = [host('h1', timing.failoverSilentMsMin)];
    expect(abandonedVms(slow, [entry()])).toEqual([]);
  });
});

describe('a VM whose failover has failed', () => {
  const given: Partial<VmEntry> = { epoch: 4, lastStarted: 3, owner: hostName('h2') };
  it.each<[string, Partial<VmEntry>, number]>([
    ['was given away and is not started', given, 1], ['has started', { ...given, lastStarted: 4 }, 0],
    ['was never given away', { lastStarted: 3 }, 0],
    ['went on from there', { ...given, epoch: 5 }, 0],
    ['is to be stopped now', { ...given, desired: 'stopped' }, 0],
    ['was given to a host that is silent, too', { ...given, owner: hostName('h1') }, 0],
  ])('%s', (_what, now, count) => {
    expect(unstartedVms([entry()], silent, [entry(now)])).toHaveLength(count);
  });
});

describe('a silent host', () => {
  beforeEach(() => { vi.useFakeTimers(); });
  afterEach(() => { vi.useRealTimers(); });

  /** Epochs that were asked for in `minutes`, each answered as `failover` says. */
  async function askedFor(
    minutes: number, failover: () => Promise<LifecycleOutcome>, one: () => VmEntry = () => entry(),
  ): Promise<readonly number[]> {
    const epochs: number[] = [];
    const watch = watchForFailover({
      ledger: { listHeartbeats: async () => silent, listVms: async () => [one()] },
      failover: (asked) => {
        epochs.push(asked.epoch);
        return failover();
      },
      log: pino({ level: 'silent' }),
    });
    await vi.advanceTimersByTimeAsync(minutes * 60_000);
    watch.close();
    return epochs;
  }

  it('is asked about once while the run is open', async () => {
    expect(await askedFor(5, () => new Promise(() => {}))).toEqual([3]);
  });

  it('is asked about again, ever more seldom, when the run fails', async () => {
    const failed = { kind: 'failed' } as unknown as LifecycleOutcome;
    // 1, 2, 4, 8, 16 and 30 s apart.
    expect(await askedFor(1, async () => failed)).toHaveLength(6);
    expect(await askedFor(10, () => Promise.reject(new Error('no Temporal')))).toHaveLength(24);
  });

  it('is asked about again when its VM was given away and not started, whoever is silent by then', async () => {
    let now = entry({ lastStarted: 3 });
    let hosts: readonly HostView[] = silent;
    const epochs: number[] = [];
    const watch = watchForFailover({
      ledger: { listHeartbeats: async () => hosts, listVms: async () => [now] },
      failover: async (asked) => {
        epochs.push(asked.epoch);
        if (epochs.length === 3) now = { ...now, lastStarted: 4 };
        else now = { ...now, epoch: 4, owner: hostName('h2') };
        hosts = [host('h1', 0), host('h2', 0)];
        return { kind: epochs.length === 3 ? 'completed' : 'failed' } as LifecycleOutcome;
      },
      log: pino({ level: 'silent' }),
    });
    await vi.advanceTimersByTimeAsync(10 * 60_000);
    watch.close();
    expect(epochs).toEqual([3, 3, 3]);
  });

  it('is asked about again also when the wall clock is set back', async () => {
    const failed = { kind: 'failed' } as unknown as LifecycleOutcome;
    expect(await askedFor(1, async () => failed, () => {
      vi.setSystemTime(0);
      return entry();
    })).toHaveLength(6);
  });

  it('is asked about at once under a new epoch', async () => {
    let epoch = 3;
    const rising = async (): Promise<LifecycleOutcome> => {
      epoch = 4;
      return new Promise(() => {});
    };
    expect(await askedFor(1, rising, () => entry({ epoch }))).toEqual([3, 4]);
  });

  describe('with many VMs', () => {
    const named = (name: string, owner = 'h1'): VmEntry =>
      entry({ vm: vmName(name), owner: hostName(owner) });
    const dead = [host('h1', 60_000), host('h2', 60_000), host('h3', 0)];
    const completed = { kind: 'completed' } as LifecycleOutcome;

    /** VMs in the order in which they were asked for, and how to end the run of one. */
    function watched(entries: VmEntry[]) {
      const asked: string[] = [];
      const ends = new Map<string, (outcome: LifecycleOutcome) => void>();
      const watch = watchForFailover({
        ledger: { listHeartbeats: async () => dead, listVms: async () => entries },
        failover: ({ vm }) => {
          asked.push(vm);
          return new Promise((resolve) => ends.set(vm, resolve));
        },
        log: pino({ level: 'silent' }),
      });
      const look = (): Promise<unknown> => vi.advanceTimersByTimeAsync(timing.failoverLookEveryMs);
      return { asked, look, watch, end: (vm: string) => ends.get(vm)?.(completed) };
    }

    it('begins four of them at the first look, by name, and each next one for one that ends', async () => {
      const entries = ['f', 'b', 'e', 'a', 'd', 'c'].map((name) => named(name));
      const { asked, look, watch, end } = watched(entries);
      await look();
      expect(asked).toEqual(['a', 'b', 'c', 'd']);
      // Given away, but not started yet: its place is taken until its run ends.
      entries.splice(entries.findIndex(({ vm }) => vm === 'b'), 1, named('b', 'h3'));
      await look();
      expect(asked).toHaveLength(4);
      end('b');
      await look();
      expect(asked).toEqual(['a', 'b', 'c', 'd', 'e']);
      watch.close();
    });

    it('lets no host wait for the VMs of another one', async () => {
      const { asked, look, watch } = watched(
        [...['a', 'b', 'c', 'd', 'e'].map((name) => named(name)), named('z', 'h2')]);
      await look();
      expect(asked).toEqual(['a', 'b', 'c', 'd', 'z']);
      watch.close();
    });

    it('lets those that failed wait for the others', async () => {
      const { asked, look, watch, end } = watched(
        ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i'].map((name) => named(name)));
      await look();
      for (const vm of ['a', 'b', 'c', 'd']) end(vm);
      await look();
      expect(asked.slice(4)).toEqual(['e', 'f', 'g', 'h']);
      // By now `a` could be asked for again.
      await vi.advanceTimersByTimeAsync(5_000);
      end('e');
      await look();
      expect(asked.slice(8)).toEqual(['i']);
      watch.close();
    });
  });
});

it('forgets the failover attempts that ended long ago, and no open one', () => {
  const attempts = new FailoverAttempts();
  const named = (name: string): VmEntry => entry({ vm: vmName(name) });
  const [open, old, recent, last] = [named('open'), named('old'), named('recent'), named('last')];
  for (const one of [open, old, recent, last]) attempts.begin(one, 0);
  attempts.ended(old, 0);
  attempts.ended(recent, 3_000_000);
  attempts.ended(last, 4_000_000);
  expect([open, old, recent].map((one) => attempts.begin(one, 4_000_000)))
    .toEqual(['wait', 'first', 'again']);
});

describe('a silent host without a VM to fail over', () => {
  beforeEach(() => { vi.useFakeTimers(); });
  afterEach(() => { vi.useRealTimers(); });

  it('costs one read of all VMs a minute, and delays no failover of another host', async () => {
    let hosts = [host('retired', 1e9), host('h1', 0)];
    let readCount = 0;
    const asked: string[] = [];
    const watch = watchForFailover({
      ledger: {
        listHeartbeats: async () => hosts,
        listVms: async () => {
          readCount += 1;
          return [entry(), entry({ vm: vmName('local'), owner: hostName('retired') }, { disks: [local] })];
        },
      },
      failover: ({ vm }) => {
        asked.push(vm);
        return new Promise(() => {});
      },
      log: pino({ level: 'silent' }),
    });
    await vi.advanceTimersByTimeAsync(5 * 60_000);
    readCount = 0;
    await vi.advanceTimersByTimeAsync(10 * 60_000);
    expect({ readCount, asked }).toEqual({ readCount: 10, asked: [] });
    hosts = [host('retired', 1e9), host('h1', 1e9)];
    await vi.advanceTimersByTimeAsync(timing.failoverLookEveryMs);
    watch.close();
    expect(asked).toEqual(['db']);
  });
});
