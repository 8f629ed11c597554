/** What a runner does with a hand-over that the one before it has begun, and died in. */
import { pino } from 'pino';
import { expect, test } from 'vitest';
import { hostName, incarnation, migrationId, requestId, vmName } from '../../../contracts/identity.ts';
import { defaultPolicy } from '../../../contracts/migration.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { HostContext } from '../host-context.ts';
import type { MigrationNote } from '../migration/ports.ts';
import { OutgoingMigrations } from './outgoing-migrations.ts';
import { VmMutex } from '../vm/vm-mutex.ts';
import { VmOperations } from '../vm/vm-operations.ts';

const [h1, h2, vm] = [hostName('h1'), hostName('h2'), vmName('web')];
const migration = migrationId(vm, requestId('r1'));
const ran = incarnation('1'.repeat(32));
const preparing = {
  version: 1, vm, phase: 'preparing', epoch: 4, owner: h1, target: h2, migration, lastStarted: 4,
  startedBy: ran, quiesced: null, ready: null, desired: 'running', cause: 'abort by control/main',
} as unknown as VmEntry;

/** The source's host after its runner came back: the VM stands, the note says what was begun. */
function hostWith(entry: VmEntry, stage: MigrationNote['stage']) {
  const trace: string[] = [];
  let runState = 'paused';
  let note: MigrationNote | null = { version: 1, migration, side: 'source', epoch: 4, peer: h2, stage };
  const context = {
    host: h1, log: pino({ level: 'silent' }),
    hypervisor: {
      paths: () => ({ directory: '/nonexistent' }),
      look: async () => ({ vm, runState }),
      identity: async () => ({ incarnation: ran, imageStamp: 4 }),
      monitor: async () => ({
        cont: async () => { trace.push('cont'); runState = 'running'; },
        announceSelf: () => Promise.resolve(),
      }),
      inspect: async () => { throw new Error('a session is begun'); },
    },
    gatesOf: async () => ({
      bindLease: async (epoch: number) => { trace.push(`lease-${epoch}`); },
    }),
    readNote: async () => note,
    world: {
      host: h1, ledger: { readVm: async () => entry },
      note: async (_vm: unknown, next: MigrationNote | null) => { note = next; },
    },
    switchedOff: () => [],
  } as unknown as HostContext;
  const turns = new VmMutex();
  const moves = new OutgoingMigrations(context, turns, new VmOperations(context, turns));
  const copy = (): Promise<void> => moves.copyDisk({
    version: 1, migration, vm, source: h1, target: h2, epoch: 4, policy: defaultPolicy,
    endpoint: { peerAddress: '', peerPort: 1, laneAddress: '', lanePort: 1, session: 's' },
  }, { signal: new AbortController().signal });
  return { trace, copy };
}

test('a VM that nobody can commit goes on, and its move with a fresh attempt', async () => {
  const { trace, copy } = hostWith(preparing, 'quiescing');
  await expect(copy()).rejects.toMatchObject({ code: 'runner/session-lost' });
  expect(trace).toEqual(['lease-4', 'cont']);
  // The fresh attempt has a half of its own at the target.
  await expect(copy()).rejects.toThrow('a session is begun');
});

test('a VM that may be committed stands until the ledger has decided', async () => {
  const quiesced = { migration, epoch: 4 } as VmEntry['quiesced'];
  const { trace, copy } = hostWith({ ...preparing, quiesced }, 'quiescing');
  await expect(copy()).rejects.toMatchObject({ code: 'migration/torn' });
  expect(trace).toEqual([]);
});

test('a migration that has ended meanwhile was torn, not cancelled', async () => {
  const { copy } = hostWith({ ...preparing, phase: 'owned' }, 'quiescing');
  await expect(copy()).rejects.toMatchObject({
    code: 'migration/torn', detail: expect.stringContaining('abort by control') as string });
});
