/** The test cloud's Azure: Resource Manager's verbs and operations, and a storage account. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { copyFile } from '../disk-files.ts';
import type { WireRequest } from '../test-cloud.ts';
import { json, randomHex, Refusal, refuse } from '../world.ts';
import type { Answer, Dialect, Protocol, Route, World } from '../world.ts';
import { storageAccount } from './blobs.ts';
import { idOf, location, ResourceGroup, sizes, subscription } from './resources.ts';
import type { Properties, Resource } from './resources.ts';

const instanceType = 'Standard_B1s';
const family = 'standardTestFamily';

const dialect: Dialect = {
  faults: {
    'throttle': [429, 'TooManyRequests', 'The request is being throttled.'],
    'server-error': [500, 'InternalServerError', 'Encountered internal server error.'],
    'expired': [401, 'ExpiredAuthenticationToken', 'The access token has expired.'],
    'denied': [403, 'AuthorizationFailed', "The client is not authorized to perform action '%s'."],
  },
  render: ({ status, code, message }) =>
    json({ error: { code, message } }, status, status === 429 ? { 'retry-after': 1 } : {}),
};

const powerStates =
  { starting: 'starting', running: 'running', stopping: 'deallocating', stopped: 'deallocated' };

class ResourceManager {
  readonly group: ResourceGroup;
  readonly #world: World;
  readonly #operations = new Map<string, { status: string; error?: object; output?: unknown }>();

  constructor(world: World) {
    this.#world = world;
    this.group = new ResourceGroup(world);
  }

  route(request: WireRequest): Route {
    const { method, url } = request;
    const [namespace, type = '', name, action, operationId] =
      url.pathname.split('/providers/').at(-1)?.split('/') ?? [];
    const route = (operation: string, right: string, run: Route['run']): Route =>
      ({ operation, run, dialect, permissions: [`${namespace}/${right}`] });
    if (type === 'permissions') {
      const denied = this.#world.faults.deniedPermissions;
      return route('permissions.list', 'permissions/read', () => this.#list(url,
        [{ actions: ['*'], notActions: denied, dataActions: ['*'], notDataActions: denied }]));
    }
    if (type === 'skus') return route('resourceSkus.list', 'skus/read', () => this.#skus(url));
    if (action === 'usages') {
      return route('usage.list', 'locations/usages/read', () => this.#usages(url, name));
    }
    if (action === 'operations') {
      return route('operations.get', 'locations/operations/read', () =>
        this.#poll(url, operationId));
    }
    if (name === undefined) {
      return route(`${type}.list`, `${type}/read`,
        () => this.#list(url, this.group.all(type).map((resource) => this.#view(resource, url))));
    }
    const found = (): Resource => this.group.resources.get(idOf(type, name))
      ?? refuse(404, 'ResourceNotFound', `The resource '${type}/${name}' was not found.`);
    if (action !== undefined) {
      return route(`${type}.${action}`, `${type}/${action}/action`,
        () => this.#act(found(), action, url));
    }
    if (method === 'GET') {
      return route(`${type}.get`, `${type}/read`, () => json(this.#view(found(), url)));
    }
    return method === 'PUT'
      ? route(`${type}.createOrUpdate`, `${type}/write`, () => this.#put(type, name, request))
      : route(`${type}.delete`, `${type}/delete`, () => (this.group.resources.has(idOf(type, name))
        ? this.#accept(found(), this.group.deleter(found())) : { status: 204 }));
  }

  #view({ id, name, type, tags, properties, failure }: Resource, url?: URL): object {
    const machine = this.#world.machines.get(name);
    const statuses = [
      { code: `ProvisioningState/${failure ? `failed/${failure}` : 'succeeded'}` },
      ...machine ? [{ code: `PowerState/${powerStates[machine.power]}` }] : [],
    ];
    const isExpanded = type === 'virtualMachines' && url?.searchParams.has('$expand');
    return {
      id, name, location, tags,
      properties: { ...properties, ...isExpanded && { instanceView: { statuses } } },
    };
  }

  #list(url: URL, all: object[]): Answer {
    const { items, next } = this.#world.page(all, url.searchParams.get('page'));
    const link = new URL(url);
    link.searchParams.set('page', next ?? '');
    return json({ value: items, nextLink: next && link.href });
  }

  #skus = (url: URL): Answer => this.#list(url, sizes.map(({ name, vcpus, memoryGib }) => ({
    resourceType: 'virtualMachines', name, family, restrictions: [],
    capabilities: Object.entries({
      vCPUs: vcpus, MemoryGB: memoryGib, MaxDataDiskCount: 2 * vcpus, CpuArchitectureType: 'x64',
      HyperVGenerations: 'V1,V2',
    }).map(([key, value]) => ({ name: key, value: String(value) })),
  })));

  #usages(url: URL, place: string | undefined): Answer {
    if (place !== location) {
      refuse(400, 'NoRegisteredProviderFound',
        `No resource provider found for location '${place}'.`);
    }
    return this.#list(url, [{
      unit: 'Count', limit: this.#world.faults.vcpuQuota, currentValue: this.group.vcpusUsed(),
      name: { value: 'cores', localizedValue: 'Total Regional vCPUs' },
    }]);
  }

  /** Runs `work` as a long-running operation. Its failure shows only in the operation. */
  #accept(resource: Resource, work: () => unknown, answer: Answer = { status: 202 }): Answer {
    const id = randomHex(16);
    this.#operations.set(id, { status: 'InProgress' });
    void this.#world.later(work).then(
      (output) => this.#operations.set(id, { status: 'Succeeded', output }),
      ({ code, message }: Refusal) =>
        this.#operations.set(id, { status: 'Failed', error: { code, message } }));
    const url = `${this.#world.endpoint}/subscriptions/${subscription}/providers/`
      + `${resource.id.split('/')[6]}/locations/${location}/operations/${id}?p=0`;
    const monitor = answer.status === 202 && { location: `${url}&monitor=true` };
    return { ...answer, headers: { ...answer.headers, 'azure-asyncoperation': url, ...monitor } };
  }

  #poll(url: URL, id = ''): Answer {
    const { status, error, output } = this.#operations.get(id) ?? refuse(404, 'NotFound', id);
    if (!url.searchParams.has('monitor')) return json({ status, error });
    return status === 'InProgress' ? { status: 202 } : json(output ?? {});
  }

  #put(type: string, name: string, { body, headers }: WireRequest): Answer {
    const input = JSON.parse(body.toString()) as
      { location?: string; tags?: object; properties: Properties };
    if (input.location !== location) refuse(400, 'LocationNotAvailableForResourceType', 'location');
    const id = idOf(type, name);
    const existing = this.group.resources.get(id);
    if (existing && headers['if-none-match'] === '*') {
      refuse(412, 'PreconditionFailed', 'It exists.');
    }
    if (existing?.data && !existing.failure) return json(this.#view(existing));
    const resource: Resource = {
      id, name, type, tags: input.tags, uses: [], isForeign: existing?.isForeign ?? false,
      properties: { ...input.properties, provisioningState: 'Updating' },
    };
    const create = this.group.creators[type] ?? refuse(404, 'InvalidResourceType', type);
    const work = create(resource);
    this.group.resources.set(id, resource);
    return this.#accept(resource, async () => {
      try {
        await work();
        resource.properties.provisioningState = 'Succeeded';
      } catch (error) {
        resource.properties.provisioningState = 'Failed';
        resource.failure = error instanceof Refusal ? error.code : 'InternalError';
        throw error;
      }
    }, json(this.#view(resource), resource.data ? 202 : existing ? 200 : 201));
  }

  #act(resource: Resource, action: string, url: URL): Answer {
    const { storage } = this.group;
    const machine = this.#world.machines.get(resource.name);
    switch (action) {
      case 'powerOff': case 'deallocate':
        return this.#accept(resource, () =>
          machine?.stop(url.searchParams.get('skipShutdown') === 'true'));
      case 'start': {
        const findCapacity = machine?.power === 'stopped'
          ? this.group.allocate(resource) : undefined;
        return this.#accept(resource, () => {
          findCapacity?.();
          return machine?.start();
        });
      }
      case 'retrieveBootDiagnosticsData':
        return resource.properties.diagnosticsProfile?.bootDiagnostics?.enabled
          ? json({ serialConsoleLogBlobUri: machine && storage.sign(machine.console).url })
          : refuse(409, 'OperationNotAllowed', 'Boot diagnostics are not enabled.');
      case 'endGetAccess':
        for (const [signature, target] of storage.signed) {
          if (target === resource.data) storage.signed.delete(signature);
        }
        resource.signature = undefined;
        return this.#accept(resource, () => undefined);
      case 'beginGetAccess': return this.#grantAccess(resource);
      default: return refuse(404, 'InvalidAction', action);
    }
  }

  #grantAccess(snapshot: Resource): Answer {
    const data = snapshot.data ?? refuse(400, 'BadRequest', 'It is not a disk or snapshot.');
    if (this.group.all('snapshots').filter((other) =>
      other !== snapshot && other.signature && other.data?.lineage === data.lineage).length >= 5) {
      refuse(409, 'OperationNotAllowed', 'At most 5 snapshots of a disk can have a signed URL.');
    }
    const { url, signature } = this.group.storage.sign(data);
    snapshot.signature = signature;
    return this.#accept(snapshot, () => ({ accessSAS: url }));
  }
}

export function azureProtocol(world: World): Protocol {
  const manager = new ResourceManager(world);
  const { group } = manager;
  const addForeign = (type: string, name: string, properties: Properties): Resource => {
    const resource = {
      id: idOf(type, name), name, type, uses: [], isForeign: true,
      properties: { ...properties, provisioningState: 'Succeeded' },
    };
    group.resources.set(resource.id, resource);
    return resource;
  };
  const subnet =
    `${addForeign('virtualNetworks', 'main', { subnets: [{ name: 'vms' }] }).id}/subnets/vms`;
  const token = randomHex(32);
  return {
    instanceType, credentials: { file: token, proof: `Bearer ${token}` },
    config: (common) => ({
      provider: 'azure', region: location, subscription, resourceGroup: 'test', storageAccount,
      subnet, caFile: join(world.options.directory, 'ca.pem'), ...common,
    }),
    route: (request) => (request.url.pathname.startsWith('/subscriptions/')
      ? manager.route(request) : group.storage.route(request)),
    leftovers: () => [
      ...[...group.resources.values()].filter(({ isForeign }) => !isForeign)
        .map(({ type, name }) => `${type} ${name}`),
      ...[...group.storage.blobs.keys()].map((path) => `blob ${path}`),
    ],
    async createForeignVm(diskFiles) {
      const name = `foreign-${randomHex(6)}`;
      const [osDisk, ...dataDisks] = await Promise.all(diskFiles.map(async (file, index) => {
        const disk = addForeign('disks', `${name}-${index}`, { osType: 'Linux' });
        const sizeBytes = Math.ceil(statSync(file).size / 2 ** 30) * 2 ** 30;
        await copyFile(file, group.addData(disk, sizeBytes), sizeBytes);
        return { createOption: 'Attach', lun: index, managedDisk: { id: disk.id } };
      }));
      const { id } = addForeign('networkInterfaces', name,
        { ipConfigurations: [{ properties: { subnet: { id: subnet } } }] });
      await group.creators['virtualMachines']?.(addForeign('virtualMachines', name, {
        hardwareProfile: { vmSize: instanceType }, networkProfile: { networkInterfaces: [{ id }] },
        diagnosticsProfile: { bootDiagnostics: { enabled: true } },
        ...osDisk && { storageProfile: { osDisk, dataDisks } },
      }))();
      return name;
    },
  };
}
