/** Reads on a runner's peer port, and when they turn to Temporal instead. */
import { afterAll, expect, it } from 'vitest';
import type { ClientContext } from '../../client/context.ts';
import { readHistory } from '../../client/forecast/host-history.ts';
import { readDirectly, readFunctions, readLogsDirectly } from '../../client/host-status/direct-reads.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { Identity } from '../../contracts/identity.ts';
import type { HostView, LedgerEvent } from '../../contracts/ownership.ts';
import { directReadFeature } from '../../contracts/status/host-reads.ts';
import { freePort } from '../../runners/free-port.ts';
import { consoleServer } from '../../runners/host/local-api.ts';
import { servePeerLinks } from '../../runners/host/migration/peer-link.ts';
import {
  asHost, control, facts, hostA, hostB, joinHost, must, runningVm, servedLedger, silent, vm,
} from '../support/ledger-fixtures.ts';

const operator: Identity = { role: 'operator', name: 'ada' };
const served = await servedLedger([control, operator, asHost(hostA), asHost(hostB)]);
const hour = { atMs: 1e12, observedMs: 3.6e6, memoryBytes: 1e11 / 3, diskUsedBytes: 1e13 / 3, load: 1 / 3 };
const answers: Record<string, unknown> = {
  logs: { console: 'login:', qemu: '' }, functions: [], hours: { hours: Array(400 * 24).fill(hour) },
};
const noConsole = (): never => { throw new Error('no console is asked for'); };
const peers = await servePeerLinks({
  address: '127.0.0.1', port: 0, log: silent, greet: () => ({ code: 'link/lost', detail: '' }),
  tls: { material: served.files(asHost(hostA)), revoked: served.revoked },
  sides: [consoleServer(() => (
    { read: async ({ kind }) => answers[kind], openConsole: noConsole, consoleHistory: noConsole, changeImages: noConsole }), silent)],
});
const reachable = { ...facts(hostA), migrationAddress: '127.0.0.1', peerPort: peers.port, features: [directReadFeature] };
await runningVm(served);
await must(served.as(asHost(hostA)).propose([{ ...joinHost(hostA), facts: reachable } as LedgerEvent]));
afterAll(async () => {
  await peers.close();
  await served.close();
});

const contextOf = (identity: Identity) => ({ backend: {
  config: async () => ({ hosts: {}, tls: served.files(identity), revokedPath: `${served.dir}/ca/revoked.json` }),
  ledger: async () => served.as(identity),
  temporal: () => Promise.reject(new CodedError('temporal/unreachable', 'it is down')),
} }) as unknown as ClientContext;
const context = contextOf(operator);
const hostWith = (changes: object = {}) => ({ facts: { ...reachable, ...changes } }) as HostView;

it('reads the longest history without Temporal, and names the older host that needs it', async () => {
  expect(await readHistory(context, { kind: 'hours', days: 400 })).toEqual({
    answers: [{ host: hostA, answer: answers['hours'] }],
    problems: ['host-b: Temporal is unreachable (it is down)'],
  });
  expect(await readFunctions(context.backend, [hostB, hostA])).toEqual([null, []]);
});

it('fails if every answer needs Temporal', async () => {
  const down = { code: 'temporal/unreachable' };
  await expect(readFunctions(context.backend, [hostB])).rejects.toMatchObject(down);
  await expect(readHistory(context, { kind: 'paths' }, [hostWith({ features: [] })])).rejects.toMatchObject(down);
});

it('returns logs only while the name belongs to the VM that was asked for', async () => {
  const entry = served.core.readVm(vm)!;
  expect(await readLogsDirectly(context.backend, entry)).toEqual(answers['logs']);
  await expect(readLogsDirectly(context.backend, { ...entry, createdAtMs: 1 }))
    .rejects.toMatchObject({ code: 'vm/unknown' });
});

it('leaves edge hosts and closed ports to the workflow', async () => {
  for (const changes of [{ features: [directReadFeature, 'edge'] }, { peerPort: await freePort() }]) {
    expect(await readDirectly(context.backend, hostWith(changes), { kind: 'functions' })).toBeNull();
  }
});

it('uses the peer port if the local socket does not open', async () => {
  const config = { ...await context.backend.config(), hosts: { [hostA]: { localSocket: `${served.dir}/absent.sock` } } };
  const backend = { ...context.backend, config: async () => config as never };
  expect(await readDirectly(backend, hostWith(), { kind: 'logs', vm })).toEqual(answers['logs']);
});

it('answers neither a host nor an invalid name', async () => {
  expect(await readDirectly(contextOf(asHost(hostB)).backend, hostWith(), { kind: 'logs', vm })).toBeNull();
  await expect(readDirectly(context.backend, hostWith(), { kind: 'logs', vm: 'My VM' as typeof vm }))
    .rejects.toMatchObject({ code: 'input/invalid' });
});
