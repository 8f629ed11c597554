/** The resources of the test cloud's AWS account. */
import { rmSync } from 'node:fs';
import type { BlockDigests } from '../disk-files.ts';
import type { Machine } from '../machine.ts';
import { randomHex, refuse } from '../world.ts';
import type { World } from '../world.ts';

export const region = 'us-east-1';
export const blockBytes = 512 * 1024;
export const gib = 2 ** 30;

export type Tag = { Key: string; Value: string };

export interface Rule {
  readonly cidr?: string | undefined;
  readonly group?: string | undefined;
}

interface Fields {
  'vpc': object;
  'subnet': { vpcId: string; cidr: string };
  'security-group': { vpcId: string; name: string; ingress: Rule[]; egress: Rule[] };
  'network-interface': { subnetId: string; groups: string[]; address: string };
  'volume': { file: string; sizeGib: number; lineage: string };
  'snapshot': {
    file: string; sizeGib: number; lineage: string; state: 'pending' | 'completed' | 'error';
    /** Null: it was not made by StartSnapshot, or has been sealed. */
    written: Set<number> | null; filled: Promise<unknown>;
    /** Blocks that read as noise unless they are written. */
    undefinedBlocks: number; digests: BlockDigests; volumeId?: string;
  };
  'image': {
    name: string; isUefi: boolean; hasEna: boolean; isHvm: boolean; root: string;
    mappings: { device: string; snapshotId: string; deletesWithVm: boolean }[];
  };
  'instance': {
    type: string; vcpus: number; nicId: string; machine: Machine; root: string;
    end: 'shutting-down' | 'terminated' | null;
    volumes: { device: string; id: string; deletesWithVm: boolean }[];
  };
}

export type Kind = keyof Fields;
export type Resource<K extends Kind> = Fields[K] & {
  readonly kind: K; readonly id: string; readonly tags: Tag[]; readonly createdMs: number;
  isForeign: boolean;
};

/** The prefix of each kind's ids, and the error code for an unknown one. */
const kinds: Record<Kind, readonly [string, string]> = {
  'vpc': ['vpc', 'InvalidVpcID'], 'subnet': ['subnet', 'InvalidSubnetID'],
  'security-group': ['sg', 'InvalidGroup'], 'volume': ['vol', 'InvalidVolume'],
  'network-interface': ['eni', 'InvalidNetworkInterfaceID'], 'image': ['ami', 'InvalidAMIID'],
  'snapshot': ['snap', 'InvalidSnapshot'], 'instance': ['i', 'InvalidInstanceID'],
};

export const newId = (kind: Kind): string => `${kinds[kind][0]}-${randomHex(17)}`;

export class Account {
  readonly world: World;
  readonly #resources = new Map<string, Resource<Kind>>();
  readonly #tokens = new Map<string, { request: string; result: unknown }>();

  constructor(world: World) {
    this.world = world;
  }

  add<K extends Kind>(kind: K, fields: Fields[K], tags: Tag[] = [], id = newId(kind)): Resource<K> {
    const resource = { ...fields, kind, id, tags, createdMs: Date.now(), isForeign: false };
    this.#resources.set(id, resource as Resource<Kind>);
    return resource;
  }

  all = <K extends Kind>(kind?: K): Resource<K>[] => [...this.#resources.values()]
    .filter((resource) => (kind ?? resource.kind) === resource.kind) as Resource<K>[];

  /** EC2 is eventually consistent: Describe calls miss a new resource for a while. */
  visible = <K extends Kind>(kind: K): Resource<K>[] => this.all(kind).filter(
    ({ createdMs, isForeign }) => isForeign || Date.now() - createdMs >= this.world.faults.lagMs);

  get = <K extends Kind>(kind: K, id: string | undefined): Resource<K> =>
    this.all(kind).find((resource) => resource.id === id)
    ?? refuse(400, `${kinds[kind][1]}.NotFound`, `The ${kind} ID '${id}' does not exist`);

  delete(resource: { id: string; file?: string }): void {
    this.#resources.delete(resource.id);
    const { file } = resource;
    if (file !== undefined) void this.world.idle().then(() => rmSync(file, { force: true }));
  }

  liveInstances = (): Resource<'instance'>[] =>
    this.all('instance').filter(({ end }) => end !== 'terminated');

  /** A repeated client token returns the first result, but only for the same parameters. */
  once<T>(token: string | undefined, request: unknown, mismatch: () => never, create: () => T): T {
    if (token === undefined) return create();
    if (token.length > 64) refuse(400, 'InvalidParameterValue', 'The client token is too long');
    const known = this.#tokens.get(token) ?? { request: JSON.stringify(request), result: create() };
    if (known.request !== JSON.stringify(request)) mismatch();
    this.#tokens.set(token, known);
    return known.result as T;
  }
}
