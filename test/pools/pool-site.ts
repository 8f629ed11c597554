/** A real API server, ledger and pass. Temporal, the hosts and the clock are stand-ins. */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { pino } from 'pino';
import { expect, onTestFinished, vi } from 'vitest';
import { expectedVmIn, isAnother } from '../../contracts/api/expected-vm.ts';
import { CodedError } from '../../contracts/failures.ts';
import { completeSpec } from '../../contracts/input/vm-defaults.ts';
import { parseVmRequest } from '../../contracts/input/vm-request.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import type { MemberRun } from '../../contracts/pools/reconciliation.ts';
import type { PoolView } from '../../contracts/pools/view.ts';
import { createPayloadKeys } from '../../lib/codec/payload-keys.ts';
import { checkPool, type PoolParts } from '../../runners/control/pools/activities.ts';
import { localApi } from '../api/local-api.ts';
import { sender } from '../api/requests.ts';
import { fakeTemporal, temporalError } from '../support/fake-temporal.ts';

export const templateOf = (image: string, more = {}) =>
  ({ memory: '128MiB', image: `/images/${image}`, health: { checks: [{ tcp: 80 }] }, ...more });
export const imageOf = ({ spec }: VmEntry): string => spec.disks[0]?.sourceImage?.split('/').at(-1) ?? '';

export async function poolSite() {
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 5_000 });
  onTestFinished(() => void vi.useRealTimers());
  const api = await localApi({}, async (dir) => {
    await createPayloadKeys(join(dir, 'keys.json'), Date.now());
    return { payloadKeysPath: join(dir, 'keys.json') };
  });
  onTestFinished(api.close);
  const call = sender(api.url, await api.token({ role: 'admin', valid: '30d' }));
  const ledger = api.ledger.as({ role: 'control', name: 'control' });
  const world = {
    /** CPU percent of the whole pool. */
    load: 60, unmeasured: new Set<string>(), faltering: new Set<string>(), silent: new Set<string>(), host: 'h1', isRemovalBroken: false,
    /** By VM, until it is deleted, or by image. */
    health: new Map<string, string>(),
    /** Runs that were started, with their failure. */
    runs: new Map<string, CodedError | null>(), sent: new Array<any>(),
  };
  const client = fakeTemporal({
    describe: (id) => {
      if (!world.runs.has(id)) throw temporalError('WorkflowNotFoundError');
      return { status: { name: world.runs.get(id) ? 'FAILED' : 'COMPLETED' } };
    },
    result: (id) => { throw world.runs.get(id)!; },
  }, world.sent);
  Object.assign(api.backend, { temporal: async () => client });
  const vms = async () => (await ledger.listVms()).filter(({ phase }) => phase !== 'absent');
  const parts = {
    ...await api.backend.config(), prometheusUrl: null as string | null, dnsHooks: {}, planHooks: {}, log: pino({ level: 'silent' }),
    ledger: {
      ...ledger, ...await api.backend.keeping(),
      listHosts: async () => (await ledger.listHosts()).map((one) => ({ ...one, silentForMs: world.silent.has(one.facts.name) ? 1e6 : 0 })),
      readReports: async (kind: string, names: string[]) => {
        const all = (await vms()).filter(({ vm }) => names.includes(vm));
        return kind === 'cpu' ? all.filter(({ vm }) => !world.unmeasured.has(vm)).map(({ vm }) => ({ vm, percent: world.load / all.length }))
          : all.map((one) => ({ vm: one.vm, detail: 'port 80', sinceMs: 0, failingSinceMs: world.faltering.has(one.vm) ? 1 : null,
            state: world.health.get(one.vm) ?? world.health.get(imageOf(one)) ?? 'healthy' }));
      },
    },
  };
  const propose = async (event: object, by = ledger) => {
    const [verdict] = await by.propose([event as never]);
    if (!verdict!.accepted) throw new CodedError(verdict!.code, verdict!.reason);
    return verdict!.entry!;
  };
  const remove = async (vm: string) => {
    const { epoch } = (await ledger.readVm(vm as never))!;
    await propose({ kind: 'desire', vm, epoch, desired: 'stopped' });
    await propose({ kind: 'delete', vm, epoch });
    world.health.delete(vm);
  };
  async function perform({ type, args: [input, options] }: MemberRun & { args: any }): Promise<void> {
    if (type === 'createVm') {
      const [{ host }, request] = [world, parseVmRequest(input.spec, 'spec')];
      if (request.disks[0]!.sourceImage!.endsWith('missing')) throw new CodedError('vm/image-refused', 'no such file');
      const spec = completeSpec(request, { host, machineType: 'pc-i440fx-7.2', cpuModel: 'qemu64', segments: ['lab'], macAddresses: [] } as never, []);
      const { vm, epoch } = await propose({ kind: 'create', vm: spec.name, host, spec });
      await propose({ kind: 'desire', vm, epoch, desired: 'running' });
      await propose({ kind: 'started', vm, epoch, imageStamp: null, incarnation: randomBytes(16).toString('hex') }, api.ledger.as({ role: 'host', name: host }));
      return;
    }
    if (world.isRemovalBroken) throw new CodedError('host/unreachable', 'no answer');
    const entry = await ledger.readVm(input.vm);
    if (entry === null || isAnother(entry, expectedVmIn(options)!)) throw new CodedError('vm/unknown', input.vm);
    if (type === 'deleteVm') await remove(entry.vm);
    else await propose({ kind: 'desire', vm: entry.vm, epoch: entry.epoch, desired: 'stopped' });
  }
  const start = async (runs: readonly MemberRun[]) => {
    for (const run of runs) {
      if (!world.runs.has(run.workflowId)) world.runs.set(run.workflowId, await perform(run).then(() => null, (error) => error));
    }
  };
  const pass = () => checkPool(parts as unknown as PoolParts, client, 'web', new AbortController().signal);
  const view = async (): Promise<PoolView> => (await call('GET /v1/pools/web')).body;
  const ok = async (route: string, body?: object) => {
    const answer = await call(route, body);
    expect(answer.status, JSON.stringify(answer.body)).toBe(200);
    return answer.body;
  };
  /** Two passes a minute. */
  async function run(minutes: number, each?: (pool: PoolView) => unknown): Promise<PoolView> {
    for (let count = 0; count < 2 * minutes; count += 1) {
      vi.setSystemTime(Date.now() + 30_000);
      await start((await pass()).runs);
      await each?.(await view());
    }
    return view();
  }
  const setImage = (image: string, more = {}) => ok('PUT /v1/templates/web', { spec: templateOf(image, more) });
  await setImage('v1');
  return {
    api, call, ok, ledger, parts, world, vms, propose, remove, start, pass, view, run, setImage,
    async create(settings = {}): Promise<PoolView> {
      await ok('POST /v1/pools/web', { template: 'web', min: 2, max: 10, cpu: 60, addresses: '192.0.2.11-192.0.2.29/24', ...settings });
      return run(3);
    },
  };
}
