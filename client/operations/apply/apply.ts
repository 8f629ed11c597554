/** The cluster as files. Each step of an apply is an operation of its own, with its own right. */
import { z } from 'zod';
import * as resources from '../../../contracts/api/resources.ts';
import {
  applyLimits, applyReport, driftReport, exportedFiles, setName, siteRoles, textFile,
} from '../../../contracts/apply/report.ts';
import { imageUpload, imageUrl } from '../../../contracts/status/inventory.ts';
import { servedOperation } from '../../definition.ts';
import { required } from '../../input/field.ts';
import * as kinds from '../../input/kinds.ts';

export const exportFiles = servedOperation({
  route: 'GET /v1/export', command: 'export [folder]', access: 'read', resource: 'cluster',
  summary: 'Write the cluster\'s VMs and settings as YAML documents, without secrets',
  input: { kind: kinds.text('kind', 'only this kind, e.g. VM') }, output: exportedFiles,
});

const input = {
  files: required(kinds.checked(z.array(textFile).max(applyLimits.fileCountMax))),
  set: kinds.checked(setName,
    { argument: 'name', help: 'the files are this whole set; pruning needs it' }),
  role: kinds.choice(siteRoles, { argument: 'role',
    help: 'a recovery site creates and starts no VM; default: the role of the last apply' }),
  restart: kinds.toggle('restart running VMs whose changes need it'),
  prune: kinds.toggle('delete the set\'s objects and disks that the files no longer have'),
  untracked: kinds.toggle('do not record the objects for drift and pruning'),
};
/** JSON doubles each line end and quote. */
const ofFiles = { resource: 'cluster', bodyBytesMax: 2 * applyLimits.bytesMax } as const;

export const diffFiles = servedOperation({
  route: 'POST /v1/diff', command: 'diff <paths...>', access: 'read', ...ofFiles,
  summary: 'Show what applying files would change, and who has changed the cluster',
  input, output: applyReport,
});

export const applyFiles = servedOperation({
  route: 'POST /v1/apply', command: 'apply <paths...>', access: 'operate', ...ofFiles,
  summary: 'Make the cluster match YAML files',
  input: { ...input, resume: kinds.checked(z.string().describe('That of the previous answer')) },
  output: applyReport,
});

export const getDrift = servedOperation({
  route: 'GET /v1/drift', command: 'drift show', access: 'read', resource: 'cluster',
  summary: 'Show what differs from the last apply, and who has changed it', output: driftReport,
});

export const forgetApplied = servedOperation({
  route: 'POST /v1/drift/forget', command: 'drift forget <set-or-object:target>',
  summary: 'Stop comparing and pruning a set or an object; nothing is deleted',
  access: 'administer', resource: 'cluster',
  input: { target: required(kinds.text('name', 'a set, or an object such as VM/db')) },
  output: resources.change,
});

/** Only for admins, because the API server calls the URL. */
export const downloadImage = servedOperation({
  route: 'POST /v1/hosts/{host}/image-downloads', command: 'host download-image <host> <url>',
  summary: 'Download an image to a host through the API server',
  access: 'administer', resource: 'cluster',
  input: {
    url: required(kinds.checked(imageUrl)),
    name: required(
      kinds.checked(imageUpload.shape.name, { argument: 'name', help: 'name of the image' })),
    checksum: required(kinds.checked(imageUpload.shape.checksum.unwrap(),
      { argument: 'hex', help: 'its SHA-256 or SHA-512' })),
  },
  output: z.object({
    state: z.enum(['running', 'done'])
      .describe('Repeat the request while it is running, or the download is cancelled'),
    receivedBytes: z.number(),
  }).meta({ id: 'ImageDownload' }),
});
