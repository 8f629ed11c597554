import { pino } from 'pino';
import { expect, test } from 'vitest';
import { CodedError } from '../../../contracts/failures.ts';
import { hostName, vmName } from '../../../contracts/identity.ts';
import { timing } from '../../../contracts/limits.ts';
import type { Ledger, LedgerEvent } from '../../../contracts/ownership.ts';
import { VmMonitor } from '../../hypervisor/vm-monitor.ts';
import { LeaseKeeper, type LeaseKeeperOptions } from './lease-keeper.ts';

const vm = vmName('web');

function stage(change: {
  readonly failover?: 'none' | 'automatic';
  readonly accepted?: boolean;
  readonly leasePaused?: boolean;
  readonly leaseTtlMs?: number;
  /** Renewals that the ledger refuses at first: its site has no lease yet. */
  readonly withoutSiteFor?: number;
  /** What somebody wants of the VM meanwhile. */
  readonly desired?: 'stopped';
  /** Proposals that are not answered before the first answer comes. */
  readonly silentFor?: number;
  /** What passes on the clock of leases while a proposal is under way, ms. */
  readonly askingMs?: number;
  readonly witnessEndsAtMs?: number;
  /** The entry with which the ledger refuses a renewal under the image's stamp. */
  readonly later?: object;
  /** The reply to `query-status`; null if there is none. */
  readonly status?: string | null;
} = {}) {
  const proposed: LedgerEvent[] = [];
  const told: Record<string, unknown>[] = [];
  const admitted: number[] = [];
  let nowMs = 5_000;
  let pausedAtMs = change.leasePaused === true ? 4_000 : null;
  let silences = change.silentFor ?? 0;
  let refusals = change.withoutSiteFor ?? 0;
  const keeper = new LeaseKeeper({
    host: hostName('h1'),
    ledger: {
      propose: async (events: readonly LedgerEvent[]) => {
        proposed.push(...events);
        nowMs += change.askingMs ?? 0;
        await Promise.resolve();
        if (silences > 0) {
          silences -= 1;
          throw new CodedError('ownership/unreachable', 'silent by the test');
        }
        if (change.later !== undefined && proposed.length === 1) {
          return [{ accepted: false, code: 'ownership/refused', reason: 'no', entry: { vm, ...change.later } }];
        }
        if (refusals > 0) {
          refusals -= 1;
          return [{ accepted: false, code: 'ownership/lease', reason: 'no lease',
            entry: { phase: 'owned', desired: change.desired ?? 'running' } }];
        }
        return [{
          accepted: change.accepted ?? true, reason: 'no',
          ...(change.leaseTtlMs === undefined ? {} : { leaseTtlMs: change.leaseTtlMs }),
        }];
      },
    } as unknown as Ledger,
    witnessEndsAtMs: async () => change.witnessEndsAtMs ?? Infinity,
    hypervisor: {
      living: async () => Promise.resolve([vm]),
      spec: async () => Promise.resolve({ failover: change.failover ?? 'automatic' }),
      identity: async () => Promise.resolve({ imageStamp: 7, incarnation: 'here' }),
      monitor: async () => new VmMonitor({
        execute: async () => {
          if (change.status === null) throw new CodedError('vmm/timeout', 'query-status');
          return { status: change.status ?? 'postmigrate' };
        },
      } as never),
      paths: () => ({ guardSocket: '/guard.sock' }),
    } as unknown as LeaseKeeperOptions['hypervisor'],
    admitNics: async (_vm: unknown, leaseMs: number) => {
      admitted.push(leaseMs);
      return Promise.resolve();
    },
    // The rules of native/guard's lease.rs, as far as the keeper meets them.
    callGuard: async (_path, command) => {
      if ('status' in command) return { ok: true, leasePaused: pausedAtMs !== null };
      told.push(command);
      const { ttlMs, sentAtBoottimeMs } = (command['renew'] ?? command['resume']) as {
        ttlMs: number; sentAtBoottimeMs: number;
      };
      const isOver = sentAtBoottimeMs + ttlMs <= nowMs;
      const isResume = command['resume'] !== undefined;
      const ok = !isOver && (isResume
        ? pausedAtMs !== null && sentAtBoottimeMs >= pausedAtMs : pausedAtMs === null);
      if (ok) pausedAtMs = null;
      return Promise.resolve({ ok, leasePaused: pausedAtMs !== null, error: ok ? null : 'refused' });
    },
    boottimeMs: async () => Promise.resolve(nowMs),
    sleep: async (ms) => {
      nowMs += ms;
      return Promise.resolve();
    },
    log: pino({ level: 'silent' }),
  });
  return { keeper, proposed, told, admitted };
}

test('a renewed lease reaches guard and NIC gate, counted from when it was asked for', async () => {
  const { keeper, proposed, told, admitted } = stage({ askingMs: 300 });
  expect(await keeper.leftMs(vm)).toBe(0);
  await keeper.renewAll();
  expect(proposed).toEqual([{ kind: 'renew', vm, epoch: 7 }]);
  expect(told).toEqual([{ renew: { ttlMs: timing.leaseTtlMs, sentAtBoottimeMs: 5_000 } }]);
  expect(admitted).toEqual([timing.leaseTtlMs - 300]);
  expect(await keeper.leftMs(vm)).toBe(timing.leaseTtlMs - 300);
});

test.each([[9_000, [4_000]], [5_000, []]])('no lease outlives a witness lease that ends at %i', async (witnessEndsAtMs, ttls) => {
  const { keeper, told, admitted } = stage({ witnessEndsAtMs });
  await keeper.renewAll();
  expect(told).toEqual(ttls.map((ttlMs) => ({ renew: { ttlMs, sentAtBoottimeMs: 5_000 } })));
  expect(admitted).toEqual(ttls);
});

test('the ledger says how long a lease is', async () => {
  const { keeper, told } = stage({ leaseTtlMs: 3_000 });
  await keeper.renewAll();
  expect(told).toEqual([{ renew: { ttlMs: 3_000, sentAtBoottimeMs: 5_000 } }]);
});

test('a refused lease reaches nobody: it ends by itself', async () => {
  const { keeper, told, admitted } = stage({ accepted: false, leasePaused: true });
  await keeper.renewAll();
  expect([told, admitted]).toEqual([[], []]);
  await expect(keeper.bind(vm, 7)).rejects.toMatchObject({ code: 'ownership/refused' });
  expect(told).toEqual([]);
});

const migrated = { owner: 'h2', previous: 'h1', epoch: 8 };

test('the source of a migration stays responsive within the witness lease, and its NICs stay shut', async () => {
  const { keeper, proposed, told, admitted } = stage({ later: migrated, witnessEndsAtMs: 9_000 });
  await keeper.renewAll();
  expect(proposed.at(-1)).toEqual({ kind: 'renew', vm, epoch: 7, frozen: true });
  expect(told).toEqual([{ renew: { ttlMs: 4_000, sentAtBoottimeMs: 5_000 } }]);
  expect([admitted, await keeper.leftMs(vm)]).toEqual([[], 0]);
});

test.each([
  { leasePaused: true }, { status: 'running' }, { status: 'suspended' },
  { status: 'finish-migrate' }, { status: 'paused' }, { status: 'internal-error' }, { status: null },
] as const)('a source whose vCPUs may run gets no lease, whatever the ledger grants: %j', async (change) => {
  const { keeper, told } = stage({ later: migrated, ...change });
  await keeper.renewAll();
  expect(told).toEqual([]);
});

test('an image that has started under a new epoch gets its lease before it is stamped', async () => {
  const later = { owner: 'h1', epoch: 9, lastStarted: 9, startedBy: 'here' };
  const { keeper, proposed } = stage({ later });
  await keeper.renewAll();
  expect(proposed.at(-1)).toEqual({ kind: 'renew', vm, epoch: 9 });
  expect(await keeper.leftMs(vm)).toBe(timing.leaseTtlMs);
});

test.each([
  { owner: 'h1', epoch: 8, lastStarted: 7, startedBy: 'here' },
  { owner: 'h1', epoch: 8, lastStarted: 8, startedBy: 'other' },
  { owner: 'h1', epoch: 6, lastStarted: 6, startedBy: 'here' },
  { ...migrated, previous: 'h3' },
  { ...migrated, epoch: 9 },
])('any other image of another epoch gets no lease: %j', async (later) => {
  const { keeper, proposed, told } = stage({ later });
  await keeper.renewAll();
  expect([proposed.length, told]).toEqual([1, []]);
});

test('VMs without failover are never bound', async () => {
  const { keeper, proposed, told } = stage({ failover: 'none' });
  await keeper.renewAll();
  await keeper.bind(vm, 7);
  expect([proposed, told]).toEqual([[], []]);
});

test('after a lease pause an accepted renewal lets the VM go on', async () => {
  const { keeper, told, admitted } = stage({ leasePaused: true });
  await keeper.renewAll();
  expect(told.map((command) => Object.keys(command)[0])).toEqual(['renew', 'resume']);
  expect(admitted).toHaveLength(1);
});

test('an answer that comes after the lease it grants is over binds nothing', async () => {
  const { keeper, admitted } = stage({ askingMs: timing.leaseTtlMs });
  await keeper.renewAll();
  expect(admitted).toEqual([]);
  expect(await keeper.leftMs(vm)).toBe(0);
});

test('before a start the ledger is asked until it answers, and the lease is a fresh one', async () => {
  const { keeper, proposed, told } = stage({ silentFor: 2, askingMs: 5_000 });
  await keeper.bind(vm, 9);
  // Two silences made the first answer's lease too old; it was asked for again.
  expect(proposed).toEqual(Array.from({ length: 4 }, () => ({ kind: 'renew', vm, epoch: 9 })));
  expect(told).toHaveLength(2);
  expect(await keeper.leftMs(vm)).toBe(timing.leaseTtlMs - 5_000);
});

test('a VM that is to be stopped waits for no lease of its site', async () => {
  const { keeper, told } = stage({ withoutSiteFor: 3, desired: 'stopped' });
  await expect(keeper.bind(vm, 9)).rejects.toMatchObject({ code: 'ownership/refused' });
  expect(told).toEqual([]);
});

test('before a start it waits until its site has a lease', async () => {
  const { keeper, proposed, told } = stage({ withoutSiteFor: 3 });
  await keeper.bind(vm, 9);
  expect(proposed).toHaveLength(4);
  expect(told).toHaveLength(1);
});
