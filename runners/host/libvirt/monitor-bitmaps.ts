/**
 * Change tracking of disks that cannot hold a checkpoint, by bitmaps in QEMU's memory. libvirt
 * marks a domain as tainted at the first command that passes it by, so this is an opt-in.
 */
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import { blockBytes } from '../../../contracts/recovery/repository.ts';
import { exportedBitmap, type JobPlace } from './backup-job.ts';
import type { BitmapName } from './checkpoints.ts';
import type { DomainDisk } from './domain-view.ts';

const blockNodes = z.array(z.object({
  'node-name': z.string(),
  'dirty-bitmaps': z.array(z.object({
    name: z.string().optional(), count: z.number(), recording: z.boolean(), persistent: z.boolean(),
  })).default([]),
}));
type BlockNode = z.infer<typeof blockNodes>[number];
type Call = readonly [command: string, args: object];

const monitorReply = z.object({
  return: z.unknown().optional(), error: z.object({ desc: z.string() }).optional(),
});

function understood<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw new CodedError('libvirt/refused', "QEMU's monitor: its reply is malformed", error);
  }
}

/** From libvirt 10 on, a raw image has no format node. */
const nodeOf = (nodes: readonly BlockNode[], { layers: [top] }: DomainDisk) => ['format', 'storage']
  .flatMap((kind) => nodes.filter((node) => node['node-name'] === `libvirt-${top}-${kind}`))[0];

/** The name of the export that shows a disk's changes. */
export const monitorExport = ({ target }: DomainDisk): string => `novacron-${target}`;

export class MonitorBitmaps {
  readonly #place: Pick<JobPlace, 'libvirt' | 'uuid'>;

  constructor(place: Pick<JobPlace, 'libvirt' | 'uuid'>) {
    this.#place = place;
  }

  async #call(calls: readonly Call[]): Promise<unknown[]> {
    const { libvirt, uuid } = this.#place;
    if (calls.length === 0) return [];
    const replies = await libvirt.script(calls.map(([execute, args]) =>
      ['qemu-monitor-command', uuid, JSON.stringify({ execute, arguments: args })]));
    return replies.map((text) => {
      const reply = understood(() => monitorReply.parse(JSON.parse(text)));
      if (reply.error === undefined) return reply.return;
      throw new CodedError('libvirt/refused', `QEMU's monitor: ${reply.error.desc}`);
    });
  }

  async #nodes(): Promise<BlockNode[]> {
    const [nodes] = await this.#call([['query-named-block-nodes', { flat: true }]]);
    return understood(() => blockNodes.parse(nodes));
  }

  /** The bytes that have changed, by target. A disk without the bitmap is left out. */
  async changedBytes(name: BitmapName, disks: readonly DomainDisk[]): Promise<Map<string, number>> {
    const nodes = disks.length === 0 ? [] : await this.#nodes();
    return new Map(disks.flatMap((disk) => (nodeOf(nodes, disk)?.['dirty-bitmaps'] ?? [])
      .filter((bitmap) => bitmap.name === name && bitmap.recording)
      .map(({ count }) => [disk.target, count] as const)));
  }

  /** Call it before the job begins. A bitmap that starts early only names more blocks. */
  async add(name: BitmapName, disks: readonly DomainDisk[]): Promise<void> {
    const nodes = disks.length === 0 ? [] : await this.#nodes();
    await this.#call(disks.map((disk) => ['block-dirty-bitmap-add',
      { node: nodeOf(nodes, disk)?.['node-name'], name, granularity: blockBytes }]));
  }

  /** Adds exports to an open job. They and their copies of the bitmap end with it. */
  async export(name: BitmapName, disks: readonly DomainDisk[], jobXml: string): Promise<void> {
    const nodes = disks.length === 0 ? [] : await this.#nodes();
    await this.#call(disks.flatMap((disk): Call[] => {
      const index = new RegExp(`<disk name='${disk.target}'.* index='(\\d+)'`).exec(jobXml)?.[1];
      const [node, id] = [`libvirt-${index}-format`, monitorExport(disk)];
      return [
        ['block-dirty-bitmap-add',
          { node, name: exportedBitmap, granularity: blockBytes, disabled: true }],
        ['block-dirty-bitmap-merge', { node, target: exportedBitmap,
          bitmaps: [{ node: nodeOf(nodes, disk)?.['node-name'], name }] }],
        ['block-export-add',
          { type: 'nbd', id, name: id, 'node-name': node, bitmaps: [exportedBitmap] }],
      ];
    }));
  }

  /** From every node, since a snapshot or a copy may have changed the disk's top one. */
  async remove(names: readonly BitmapName[]): Promise<void> {
    await this.#call((await this.#nodes()).flatMap((node) => node['dirty-bitmaps']
      .filter((bitmap) => !bitmap.persistent && names.some((name) => name === bitmap.name))
      .map(({ name }): Call => ['block-dirty-bitmap-remove', { node: node['node-name'], name }])));
  }
}
