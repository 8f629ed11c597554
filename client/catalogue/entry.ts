/** An entry of a catalogue, and the documents that it stands for (docs/guides/catalogue.md). */
import { extname } from 'node:path';
import { z } from 'zod';
import { templateName } from '../../contracts/api/project.ts';
import { addProblem } from '../../contracts/input/problems.ts';
import { diskBoot, diskSize, vmRequest } from '../../contracts/input/vm-request.ts';
import { sizeText } from '../../contracts/units.ts';
import { checksumField } from '../apply/kinds/image.ts';

const { memory, vcpuCount, machineType, guestAgent, tpm, screen } = vmRequest.in.shape;
const { firmware, cloudInitUserData } = diskBoot.shape;
const link = z.string('a URL').min(1).max(2_000);

/** Others write catalogues, so no field names a host's file, a network or a project. */
const entry = z.strictObject({
  description: z.string().max(200).default(''),
  url: link.describe('Of the disk image'),
  checksum: checksumField,
  checksumList: link.optional().describe("The URL of its publisher's list, such as SHA256SUMS"),
  memory: memory.unwrap(), vcpuCount, diskSize: diskSize.optional(),
  machineType, firmware, guestAgent, tpm, screen, cloudInitUserData,
}).superRefine(({ checksum, checksumList }, context) => {
  if ((checksum === undefined) !== (checksumList === undefined)) return;
  addProblem(context, ['checksum'], 'write either checksum or checksumList');
});

export const catalogueFile = z.strictObject({
  $schema: z.string().optional(), description: z.string().optional(),
  templates: z.record(templateName, entry),
});
export type Entry = z.infer<typeof entry> & { readonly name: string };

/** Hosts never fetch a name twice, so each version of the image gets its own. */
export function documentsOf(one: Entry, checksum: string, name: string): readonly object[] {
  const ending = /^\.\w{1,8}$/.exec(extname(new URL(one.url).pathname))?.[0] ?? '';
  const image = `${one.name}-${checksum.slice(0, 24)}${ending}`;
  return [{ kind: 'Image', name: image, url: one.url, checksum }, {
    kind: 'Template', name, memory: sizeText(one.memory), vcpuCount: one.vcpuCount,
    machineType: one.machineType, guestAgent: one.guestAgent, tpm: one.tpm, screen: one.screen,
    disks: [{ sourceImage: image, size: one.diskSize && sizeText(one.diskSize) }],
    boot: { firmware: one.firmware, cloudInitUserData: one.cloudInitUserData },
  }];
}
