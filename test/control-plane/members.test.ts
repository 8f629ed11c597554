/** The rules by which control machines come and go, and the ledger's change into a group. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import type { LedgerGroupView } from '../../contracts/ledger-group.ts';
import type { HostView } from '../../contracts/ownership.ts';
import { controlPlaneStatus, withDatabaseHealth } from '../../contracts/status/control-plane.ts';
import { emptyList, withMachine } from '../../infra/cluster/control/members.ts';
import { historyText } from '../../infra/cluster/control/old-temporal.ts';
import type { MachineRow } from '../../infra/cluster/control/overview.ts';
import { removalObstacle } from '../../infra/cluster/control/removal.ts';
import { databaseState } from '../../infra/cluster/database/health.ts';
import type { PatroniStatus } from '../../infra/cluster/database/member-apis.ts';
import { requireNeighbour } from '../../infra/temporal/postgresql.ts';
import { writeMachineList } from '../../lib/control-plane/machine-list.ts';
import { loadLiveLog } from '../../runners/group/ledger-log/durable-log.ts';
import { directoryStorage, type LogStorage } from '../../runners/group/ledger-log/log-storage.ts';
import { LedgerCore } from '../../runners/ledger/core.ts';
import { beginListedGroup } from '../../runners/ledger/listed-members.ts';
import { memberForm } from '../../runners/ledger/member-form.ts';
import { majorityObstacle } from '../../workflows/rollout/judgement.ts';
import { asHost, control, hostA, joinHost, must, silent, spec, vm } from '../support/ledger-fixtures.ts';

const place = (number: number) => ({ name: `h${number}`, address: `192.0.2.${number}` });
const listOf = (...numbers: number[]) => numbers.map(place).reduce(withMachine, emptyList());

describe('the list', () => {
  it('never gives an id twice, and takes a machine once', () => {
    const three = listOf(1, 2, 3);
    expect(withMachine(three, place(3))).toBe(three);
    expect(withMachine({ ...three, machines: three.machines.slice(0, 2) }, place(3)).machines.map(({ id }) => id)).toEqual([1, 2, 4]);
  });

  it('refuses a name or an address that it has, and an eighth machine', () => {
    expect(() => withMachine(listOf(1, 2), { ...place(3), name: 'h2' })).toThrow('control remove h2');
    expect(() => withMachine(listOf(1, 2), { ...place(2), name: 'h3' })).toThrow('control remove h2');
    expect(() => listOf(1, 2, 3, 4, 5, 6, 7, 8)).toThrow('7 control machines');
  });
});

it('removes a machine only if the others have a majority without it', () => {
  const row = (number: number, more: Partial<MachineRow> = {}): MachineRow =>
    ({ ...place(number), ledger: 'voter', database: 'standby', etcd: 'voter', ...more });
  const oneDown = [row(1), row(2), row(3, { database: 'down' })];
  expect(removalObstacle(oneDown, 'h3')).toBeNull();
  expect(removalObstacle(oneDown, 'h2')).toContain('Bring back h3');
  const two = [row(1), row(2, { ledger: 'no vote', etcd: 'no vote' })];
  expect(removalObstacle(two, 'h2')).toBeNull();
  expect(removalObstacle(two, 'h1')).toContain('no other machine has a vote');
});

it('takes a standby for current only on the word of the primary', () => {
  const standby = { state: 'running', role: 'replica' };
  const statuses = new Map<string, PatroniStatus | null>([['h2', standby], ['h3', standby], ['h4', null], ['h1', {
    state: 'running', role: 'master', replication: [{ application_name: 'h2', state: 'streaming', sync_state: 'sync' }] }]]);
  expect(['h1', 'h2', 'h3', 'h4'].map((name) => databaseState(name, statuses))).toEqual(['primary', 'synchronous standby', 'catching up', 'down']);
});

it('counts a machine with a database problem as lost, in status and in maintenance', () => {
  const list = listOf(1, 2, 3);
  const group: LedgerGroupView = { wanted: null, members: list.machines.map((one) => ({ ...one, role: 'voter', decides: one.id === 3, behind: 0, silentForMs: 0 })) };
  const hosts = (ill: string) => list.machines.map(({ name }) =>
    ({ facts: { name }, silentForMs: 0, problems: name === ill ? [{ check: 'database', problem: 'down' }] : [] })) as unknown as HostView[];
  expect(controlPlaneStatus(list, group, hosts(''))).toMatchObject({ unready: [], toleratedLossCount: 1 });
  expect(controlPlaneStatus(list, group, hosts('h3'))).toMatchObject({ unready: ['h3'], toleratedLossCount: 0 });
  expect(controlPlaneStatus(listOf(1, 2), group, hosts('')).toleratedLossCount).toBe(0);
  expect(majorityObstacle(withDatabaseHealth(group, hosts('')), ['192.0.2.1'])).toBeNull();
  expect(majorityObstacle(withDatabaseHealth(group, hosts('h3')), ['192.0.2.1'])).toContain('only 1');
});

it('lets Temporal move one minor version at a time', () => {
  for (const recorded of [null, '1.31.9', '1.32.0', '1.33.0']) expect(() => requireNeighbour(recorded, '1.32.1')).not.toThrow();
  for (const recorded of ['1.30.0', '1.34.0']) expect(() => requireNeighbour(recorded, '1.32.1')).toThrow(recorded);
});

it("saves a history in the JSON that Temporal's tools read", () => {
  expect(JSON.parse(historyText({ events: [{ eventId: 1, eventType: 1, eventTime: { seconds: 60 } }] })))
    .toEqual({ events: [{ eventId: '1', eventType: 'EVENT_TYPE_WORKFLOW_EXECUTION_STARTED', eventTime: '1970-01-01T00:01:00Z' }] });
});

describe('a single ledger that becomes a group', () => {
  const root = mkdtempSync(join(tmpdir(), 'novacron-members-'));
  afterAll(() => rmSync(root, { recursive: true }));

  async function single(...listed: number[]) {
    const dir = mkdtempSync(join(root, 'ledger-'));
    await writeMachineList(dir, listOf(...listed));
    const storage = await directoryStorage(join(dir, 'state'));
    const core = await LedgerCore.open({ storage, logger: silent, onBroken: () => undefined });
    await must(core.propose([joinHost(hostA)], asHost(hostA)));
    await must(core.propose([{ kind: 'create', vm, host: hostA, spec: spec() }], control));
    await core.close();
    const listen = { address: '127.0.0.1', port: 7420 };
    return { storage, config: { id: 1, founders: [1], listen, members: [{ id: 1, name: 'h1', ...listen }], machineListDir: dir } };
  }

  it.concurrent.each([0, 1, 2, 3])('keeps its state although it crashes at write %i', async (crashAt) => {
    const { storage, config } = await single(1);
    const before = (await loadLiveLog(storage)).state.store();
    let count = 0;
    const crashing = Object.fromEntries(Object.entries(storage).map(([name, call]) => [name, (...args: unknown[]) =>
      (/^(remove|writeWhole|openAppend)$/.test(name) && count++ >= crashAt ? Promise.reject(new Error('crash')) : call(...args))]));
    await expect(beginListedGroup(crashing as unknown as LogStorage, config, silent)).rejects.toThrow('crash');
    await beginListedGroup(storage, config, silent);
    await beginListedGroup(storage, config, silent);
    expect(await memberForm(config, silent).read(storage)).toEqual(before);
    expect((await storage.list()).filter((name) => !name.startsWith('groups-'))).toEqual([]);
  });

  it('does not found a second group from an old or an empty directory', async () => {
    const { storage, config } = await single(1, 2, 3);
    await expect(beginListedGroup(storage, config, silent)).rejects.toThrow("lost the group's log");
    await expect(beginListedGroup(await directoryStorage(join(root, 'empty')), config, silent)).rejects.toThrow("lost the group's log");
  });
});
