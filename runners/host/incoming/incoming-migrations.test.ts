/** A VM that is on its way to a host when the ledger gives it to that very host, or gives it up. */
import { pino } from 'pino';
import { beforeEach, describe, expect, it } from 'vitest';
import { CodedError } from '../../../contracts/failures.ts';
import { hostName, migrationId, requestId, vmName } from '../../../contracts/identity.ts';
import type { HostActivities } from '../../../contracts/migration.ts';
import { defaultPolicy } from '../../../contracts/migration.ts';
import type { MigrationEnd, VmEntry } from '../../../contracts/ownership.ts';
import type { RunningVm } from '../../../contracts/runner.ts';
import { FaultPoints } from '../../fault-injection/fault-points.ts';
import type { HostContext } from '../host-context.ts';
import { IncomingMigrations } from './incoming-migrations.ts';
import { VmMutex } from '../vm/vm-mutex.ts';
import { VmOperations } from '../vm/vm-operations.ts';

const [h1, h2, vm] = [hostName('h1'), hostName('h2'), vmName('web')];
const migration = migrationId(vm, requestId('r1'));
const running = {
  name: vm, memoryBytes: 8 * 4096, disks: [], balloon: false, exactnessObstacles: [], pageGroup: 'theirs',
} as unknown as RunningVm;
const input: Parameters<HostActivities['prepareTarget']>[0] = {
  version: 1, migration, vm, source: h1, target: h2, epoch: 4, running, policy: defaultPolicy,
};
const preparing = {
  version: 1, vm, phase: 'preparing', epoch: 4, owner: h1, target: h2, migration, ready: null,
  spec: { firewall: { rules: [] } },
} as unknown as VmEntry;
/** More than any process has. */
const nobody = 2 ** 30;

describe('a prepared target', () => {
  let entry: VmEntry;
  let end: MigrationEnd | null;
  let killed: number;
  let removed: number;
  let made: RunningVm;
  let moves: IncomingMigrations;

  beforeEach(async () => {
    [entry, end, killed, removed] = [preparing, null, 0, 0];
    const gone = Promise.withResolvers<CodedError>();
    const never = new Promise<never>(() => undefined);
    const nothing = async (): Promise<void> => undefined;
    const context = {
      host: h2, config: { holdDirectory: null, peer: {}, lanes: {}, pageGroups: false },
      facts: { features: [] },
      log: pino({ level: 'silent' }), points: new FaultPoints(),
      hypervisor: {
        paths: () => ({ directory: '/nonexistent' }), look: async () => ({ vmmPid: nobody }),
        identity: async () => ({ memoryPath: '/memory', imageStamp: null }), spec: async () => ({ disks: [] }),
        createTarget: async (order: { running: RunningVm }) => {
          made = order.running;
          return {
            qmp: { onEvent: () => () => undefined, gone: gone.promise },
            armIncoming: nothing, waitIncomingCompleted: () => never,
          };
        },
        killVm: async () => {
          killed += 1;
          gone.resolve(new CodedError('vmm/gone', 'killed'));
        },
        deleteVm: async () => { removed += 1; },
      },
      lanes: { expect: () => ({
        waitMemoryIn: () => never, snapshot: () => ({ failure: null }), close: nothing }) },
      memory: { admit: (_guest: unknown, launch: () => unknown) => launch() },
    baselines: { makeRoom: nothing, setAside: nothing, forgetTry: nothing },
      replication: { arrivalOf: () => async () => undefined },
      baseImages: { find: () => Promise.resolve([]) },
      gatesOf: async () => ({ enter: () => ({ leave: () => undefined }), prepareNics: async () => undefined }),
      forgetGates: nothing, readNote: async () => null, noteEnded: nothing,
      seen: { of: () => undefined, isOverruled: () => false, forgetFiles: async () => {} },
      world: {
        host: h2, note: nothing, sleep: nothing, nowMs: () => 0,
        ledger: { readVm: async () => entry, migrationEnd: async () => end },
      },
      switchedOff: () => [],
    } as unknown as HostContext;
    const turns = new VmMutex();
    moves = new IncomingMigrations(context, turns, new VmOperations(context, turns));
    await moves.prepare(input);
    removed = 0;
  });

  it("has the ledger's page group and firewall, whatever the source says", () => {
    expect([made.pageGroup, made.firewall]).toEqual([undefined, { rules: [] }]);
  });

  it.each(['check', 'prepare'] as const)('does not %s the description of another VM', async (step) => {
    await expect(moves[step]({ ...input, running: { ...running, name: vmName('db') } }))
      .rejects.toThrow('another VM than web');
  });

  const failOver = (): void => {
    entry = { ...preparing, phase: 'owned', epoch: 5, owner: h2, previous: h1 };
    end = 'aborted';
  };

  it.each<[string, () => Promise<void>]>([
    ['the failover begins', () => moves.makeWay(vm)], ['its sweep looks', () => moves.sweep()],
    ['the move is undone', () => moves.discard(input)],
  ])('lets go of the move when %s, and leaves what the VM boots from', async (_when, come) => {
    failOver();
    await come();
    expect([moves.has(vm), killed, removed]).toEqual([false, 1, 0]);
    await come();
    expect([killed, removed]).toEqual([1, 0]);
  });

  it('leaves the VM of a failover after the source had taken it back', async () => {
    failOver();
    end = 'reverted';
    await moves.discard(input);
    expect([moves.has(vm), killed, removed]).toEqual([false, 1, 0]);
  });

  it('is left to the next runner as it waits, when this one ends', async () => {
    await moves.closeAll();
    expect([moves.has(vm), killed, removed]).toEqual([false, 0, 0]);
  });

  it('is not asked to undo a move that has come', async () => {
    failOver();
    end = 'committed';
    await expect(moves.discard(input)).rejects.toMatchObject({ code: 'ownership/refused' });
    expect([moves.has(vm), killed]).toEqual([true, 0]);
  });

  it('keeps a move that is under way, and nothing of one that the ledger has given up', async () => {
    await moves.sweep();
    expect([moves.has(vm), killed, removed]).toEqual([true, 0, 0]);
    // Another site has it.
    entry = { ...preparing, phase: 'owned', owner: null };
    await moves.sweep();
    expect([moves.has(vm), killed, removed]).toEqual([false, 1, 1]);
  });
});
