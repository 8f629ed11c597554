/**
 * Change tracking by libvirt's checkpoints, which are bitmaps in qcow2 images.
 *
 * libvirt knows of ours only while a command needs them. A checkpoint that it knows of would make
 * `undefine` and `domrename` fail, and other backup tools refuse to work beside it. There is also
 * no record that could disagree with the images.
 */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import { runProgram } from '../../hypervisor/run-program.ts';
import type { JobPlace } from './backup-job.ts';
import type { DomainDisk } from './domain-view.ts';
import { isRefusal, type Command } from './virsh.ts';

/** A point's bitmap takes the name that the last point's does not have. */
export const bitmapNames = ['novacron-a', 'novacron-b'] as const;
export type BitmapName = (typeof bitmapNames)[number];

/** A checkpoint on the disks with these targets. */
export interface Checkpoint {
  readonly name: BitmapName;
  readonly targets: readonly string[];
}

const absent = /not found in backing chain|no domain checkpoint with matching name/;
const broken = /missing or broken bitmap '.*' for disk '(.*?)'/;

export class Checkpoints {
  readonly #place: Omit<JobPlace, 'process'>;

  constructor(place: Omit<JobPlace, 'process'>) {
    this.#place = place;
  }

  async #xmlFile({ name, targets }: Checkpoint, suffix = ''): Promise<string> {
    const path = join(this.#place.directory, `${name}${suffix}.xml`);
    await writeFile(path, `<domaincheckpoint><name>${name}</name>
<description>NovaCron</description><creationTime>1</creationTime><disks>${targets.map((target) =>
    `<disk name='${target}' checkpoint='bitmap' bitmap='${name}'/>`).join('')}</disks>
</domaincheckpoint>`);
    return path;
  }

  async #define(checkpoint: Checkpoint, suffix?: string): Promise<Command> {
    const path = await this.#xmlFile(checkpoint, suffix);
    return ['checkpoint-create', this.#place.uuid, path, '--redefine'];
  }

  #undefine(name: BitmapName): Command {
    return ['checkpoint-delete', this.#place.uuid, name, '--metadata'];
  }

  /** The bytes that have changed, by target. A disk whose bitmap is not intact is left out. */
  async changedBytes({ name, targets }: Checkpoint): Promise<Map<string, number>> {
    const { libvirt, uuid } = this.#place;
    if (targets.length === 0) return new Map();
    try {
      const [, xml = ''] = await libvirt.script([await this.#define({ name, targets }),
        ['checkpoint-dumpxml', uuid, name, '--size', '--no-domain'], this.#undefine(name)]);
      return new Map([...xml.matchAll(/<disk name='([^'<]*)'[^<]* size='(\d+)'/g)]
        .map(([, target = '', size]) => [target, Number(size)]));
    } catch (error) {
      const target = isRefusal(error, broken) ? broken.exec(String(error))?.[1] : undefined;
      if (target === undefined || !targets.includes(target)) throw error;
      return this.changedBytes({ name, targets: targets.filter((one) => one !== target) });
    }
  }

  /** For a job that exports the changes `since` one checkpoint, and begins the `next`. */
  async aroundBegin(
    since: Checkpoint | null, next: Checkpoint | null,
  ): Promise<(begin: Command) => Command[]> {
    const [old, young] = [since, next].map((one) => (one?.targets.length ? one : undefined));
    const before = old === undefined ? [] : [await this.#define(old)];
    const creation = young === undefined ? [] : ['--checkpointxml', await this.#xmlFile(young)];
    const after = [young, old].flatMap((one) => (one ? [this.#undefine(one.name)] : []));
    return (begin) => [...before, [...begin, ...creation], ...after];
  }

  /** Removes a checkpoint that every one of its disks has. */
  async remove(checkpoint: Checkpoint): Promise<void> {
    const { libvirt, uuid } = this.#place;
    if (checkpoint.targets.length === 0) return;
    await libvirt.script(
      [await this.#define(checkpoint), ['checkpoint-delete', uuid, checkpoint.name]],
    ).catch(() => this.removeAny(checkpoint));
  }

  /** libvirt removes nothing if one disk lacks the bitmap, so this takes them one by one. */
  async removeAny({ name, targets }: Checkpoint): Promise<void> {
    const { libvirt, uuid } = this.#place;
    const commands: Command[] = [];
    for (const target of targets) {
      commands.push(await this.#define({ name, targets: [target] }, `.${target}`),
        ['checkpoint-delete', uuid, name]);
    }
    if (commands.length === 0) return;
    await libvirt.script([...commands, this.#undefine(name)], absent);
  }

  /** Makes libvirt forget the checkpoints that an interrupted command has left. */
  async undefineLeft(): Promise<void> {
    const { libvirt, uuid } = this.#place;
    const known = (await libvirt.virsh(['checkpoint-list', uuid, '--name'])).split('\n');
    const left = bitmapNames.filter((name) => known.includes(name));
    if (left.length > 0) await libvirt.script(left.map((name) => this.#undefine(name)), absent);
  }
}

const imageChain = z.array(z.object({
  'filename': z.string(), 'format': z.string(),
  'format-specific': z.object({
    data: z.object({ bitmaps: z.array(z.object({ name: z.string() })).optional() }),
  }).optional(),
}));

/** For a domain that is shut off. QEMU's lock refuses an image that is in use. */
export async function removeStoredBitmaps({ path, format: top, access }: DomainDisk) {
  const qemuImg = (...words: string[]) =>
    runProgram(['qemu-img', ...words], { failure: 'host/files' });
  if (path === null || top !== 'qcow2' || access !== 'own') return;
  const chain = imageChain.parse(JSON.parse(
    await qemuImg('info', '-U', '-f', 'qcow2', '--backing-chain', '--output=json', path)));
  for (const { filename, format, 'format-specific': specific } of chain) {
    for (const { name } of specific?.data.bitmaps ?? []) {
      if (!bitmapNames.some((ours) => ours === name)) continue;
      await qemuImg('bitmap', '--remove', '-f', format, filename, name).catch((error: unknown) => {
        throw new CodedError('host/files', `run \`qemu-img bitmap --remove ${filename} ${name}\`, `
          + `which has failed here: ${error instanceof CodedError ? error.detail : String(error)}`);
      });
    }
  }
}
