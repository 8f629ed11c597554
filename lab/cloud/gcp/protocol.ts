/** The test cloud's GCP: Compute Engine's verbs and operations, and a bucket. */
import { statSync } from 'node:fs';
import { copyFile } from '../disk-files.ts';
import type { WireRequest } from '../test-cloud.ts';
import { json, randomHex, refuse } from '../world.ts';
import type { Answer, Protocol, Refusal, Route, World } from '../world.ts';
import { machineTypes, Project, project, region, zone } from './resources.ts';
import type { Body, Resource } from './resources.ts';
import { bucket, dialectOf } from './storage.ts';

const instanceType = 'e2-micro';
const dialect = dialectOf([403, 'rateLimitExceeded', 'Rate Limit Exceeded']);
const pathPattern = /\/projects\/[^/]+\/(global|zones|regions)(?:(?<!global)\/([^/]+))?\/?(.*)$/;
const statuses =
  { starting: 'STAGING', running: 'RUNNING', stopping: 'STOPPING', stopped: 'TERMINATED' };

class ComputeEngine {
  readonly project: Project;
  readonly #world: World;
  /** By request id, so that a repeated request gets its first operation. */
  readonly #operations = new Map<string, object>();

  constructor(world: World) {
    this.#world = world;
    this.project = new Project(world);
  }

  route(request: WireRequest): Route {
    const { method, url } = request;
    const [, scope = '', place, rest = ''] = pathPattern.exec(url.pathname) ?? [];
    const [type = '', name, verb] = rest.split('/');
    const route = (operation: string, run: Route['run'], right = operation): Route => ({
      operation, dialect, permissions: [`compute.${right}`],
      run: () => (place === undefined || place === (scope === 'zones' ? zone : region) ? run()
        : refuse(400, 'invalid', `Invalid value '${place}': unknown ${scope.slice(0, -1)}.`)),
    });
    const change = (check: () => () => unknown) => (): Answer => this.#operate(url, scope, check);
    const found = (): Resource => this.project.find(type, name);
    if (type === '') return route('regions.get', () => this.#region());
    if (type === 'machineTypes') {
      return route('machineTypes.list', () => this.#list(url, machineTypes));
    }
    if (type === 'operations') {
      return route('operations.get', () => json(this.#operations.get(name?.slice(10) ?? '')),
        `${scope.replace(/s$/, '')}Operations.get`);
    }
    if (verb === 'serialPort') {
      return route('instances.getSerialPortOutput', () => this.#console(found()));
    }
    if (verb !== undefined) {
      return route(`${type}.${verb}`, change(() => this.#act(found(), verb, request)));
    }
    if (method === 'POST') {
      return route(`${type}.insert`, change(() => this.#insert(type, request)), `${type}.create`);
    }
    if (method === 'DELETE') {
      return route(`${type}.delete`, change(() => this.project.deleter(found())));
    }
    return name === undefined
      ? route(`${type}.list`, () => this.#list(url, this.project.all(type).map(this.#view)))
      : route(`${type}.get`, () => json(this.#view(found())));
  }

  #view = ({ type, body, output }: Resource): Body => {
    const power = output === undefined ? this.#world.machines.get(body.name)?.power : 'running';
    if (type === 'instances') return { ...body, status: power ? statuses[power] : 'PROVISIONING' };
    const { status: _, ...withoutStatus } = body;
    return type === 'disks' || type === 'snapshots' ? body : withoutStatus;
  };

  #list(url: URL, all: { name: string }[]): Answer {
    const [, pattern = '.*'] = /^name eq (.+)$/.exec(url.searchParams.get('filter') ?? '') ?? [];
    const { items, next } = this.#world.page(all.filter(({ name }) =>
      new RegExp(`^${pattern}$`).test(name)), url.searchParams.get('pageToken'));
    return json({ items, nextPageToken: next });
  }

  #region = (): Answer => json({
    name: region, zones: [`projects/${project}/zones/${zone}`],
    quotas: [
      { metric: 'CPUS', limit: this.#world.faults.vcpuQuota, usage: this.project.vcpusUsed() },
    ],
  });

  #console(instance: Resource): Answer {
    if (this.#view(instance).status !== 'RUNNING') {
      refuse(400, 'resourceNotReady', `The resource '${instance.body.name}' is not ready`);
    }
    const log = this.#world.machines.get(instance.body.name)?.console();
    return json({ contents: instance.output ?? log?.subarray(-(2 ** 20)).toString() });
  }

  #operate(url: URL, scope: string, check: () => () => unknown): Answer {
    const id = url.searchParams.get('requestId') ?? randomHex(16);
    if (!this.#operations.has(id)) {
      const work = check();
      const operation = {
        name: `operation-${id}`, status: 'RUNNING',
        ...{ zones: { zone: `zones/${zone}` }, regions: { region: `regions/${region}` } }[scope],
      };
      this.#operations.set(id, operation);
      void this.#world.later(work).then(() => ({}), ({ status, code, message }: Refusal) =>
        ({ httpErrorStatusCode: status, error: { errors: [{ code, message }] } }))
        .then((end) => this.#operations.set(id, { ...operation, ...end, status: 'DONE' }));
    }
    return json(this.#operations.get(id));
  }

  /** An insert that fails in the background leaves no resource. */
  #insert(type: string, request: WireRequest): () => Promise<void> {
    const { resources, creators } = this.project;
    const body = JSON.parse(request.body.toString()) as Body;
    const isLabel = (text: string): boolean => /^[a-z0-9_-]{0,63}$/.test(text);
    if (!/^[a-z]([-a-z0-9]{0,61}[a-z0-9])?$/.test(body.name)
      || !Object.entries(body.labels ?? {}).flat().every(isLabel)) {
      refuse(400, 'invalid', `Invalid name or labels of '${body.name}'`);
    }
    if (this.project.all(type).some((other) => other.body.name === body.name)) {
      refuse(409, 'alreadyExists', `The resource '${body.name}' already exists`);
    }
    const resource: Resource = { type, body, uses: [], isForeign: false };
    const work = (creators[type] ?? refuse(404, 'notFound', type))(resource);
    body.status = 'CREATING';
    resources.add(resource);
    return async () => {
      try {
        await work();
        body.status = 'READY';
      } catch (error) {
        resources.delete(resource);
        throw error;
      }
    };
  }

  #act(instance: Resource, verb: string, request: WireRequest): () => unknown {
    const machine = this.#world.machines.get(instance.body.name);
    if (verb === 'stop') return () => machine?.stop(false);
    if (verb === 'start') {
      return () => {
        if (machine?.power === 'stopped') this.project.allocate(instance);
        return machine?.start();
      };
    }
    const tags = JSON.parse(request.body.toString()) as NonNullable<Body['tags']>;
    if (tags.fingerprint !== instance.body.tags?.fingerprint) {
      refuse(412, 'conditionNotMet', 'The fingerprint is not that of the current tags');
    }
    instance.body.tags = { ...tags, fingerprint: randomHex(12) };
    return () => undefined;
  }
}

export function gcpProtocol(world: World): Protocol {
  const engine = new ComputeEngine(world);
  const { resources, creators, bucket: storage } = engine.project;
  const addForeign = (type: string, body: Body, ...uses: Resource[]): Resource => {
    const resource = { type, body: { ...body, status: 'READY' }, uses, isForeign: true };
    resources.add(resource);
    return resource;
  };
  addForeign('subnetworks', { name: 'vms', network: 'networks/main', privateIpGoogleAccess: true },
    addForeign('networks', { name: 'main' }));
  const token = randomHex(32);
  const testPermissions = ({ body }: WireRequest): Answer => json({
    permissions: (JSON.parse(body.toString()) as { permissions: string[] }).permissions
      .filter((right) => !world.faults.deniedPermissions.includes(right)),
  });
  return {
    instanceType, credentials: { file: token, proof: `Bearer ${token}` },
    config: (common) => ({
      provider: 'gcp', project, region, zone, bucket, subnet: 'vms', networkTags: [], ...common,
    }),
    route(request) {
      const { pathname } = request.url;
      if (pathname.startsWith('/compute/')) return engine.route(request);
      if (!pathname.endsWith(':testIamPermissions')) return storage.route(request);
      const run = (): Answer => testPermissions(request);
      return { operation: 'testIamPermissions', dialect, permissions: [], run };
    },
    leftovers: () => [
      ...[...resources].filter(({ isForeign }) => !isForeign)
        .map(({ type, body }) => `${type} ${body.name}`),
      ...[...storage.objects.keys()].map((name) => `object ${name}`),
    ],
    async createForeignVm(diskFiles) {
      const name = `foreign-${randomHex(6)}`;
      const disks = await Promise.all(diskFiles.map(async (from, index) => {
        const sizeGb = Math.ceil(statSync(from).size / 2 ** 30);
        const disk = addForeign('disks', { name: `${name}-${index}`, sizeGb: String(sizeGb) });
        await copyFile(from, disk.file = world.newPath(), sizeGb * 2 ** 30);
        return { source: `zones/${zone}/disks/${disk.body.name}` };
      }));
      await creators['instances']?.(addForeign('instances',
        { name, disks, machineType: instanceType, networkInterfaces: [{ subnetwork: 'vms' }] }))();
      return name;
    },
  };
}
