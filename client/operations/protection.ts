/** Protecting VMs, and the repositories that hold their points. */
import { z } from 'zod';
import * as json from '../../contracts/api/requests.ts';
import * as resources from '../../contracts/api/resources.ts';
import * as results from '../../contracts/api/results/index.ts';
import { CodedError } from '../../contracts/failures.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import {
  domainFields, protectDomainsType, type ProtectDomainsOutcome,
} from '../../contracts/libvirt/plan.ts';
import { rawDiskModes } from '../../contracts/libvirt/residence.ts';
import { protectionFields } from '../../contracts/recovery/protection-input.ts';
import {
  backupVmType, fencingModes, protectVmType, unprotectVmType, type ProtectionOutcome,
  type ReplicationStatus,
} from '../../contracts/recovery/protection.ts';
import { nameKey } from '../../contracts/vm-index/query.ts';
import { listOperation, longOperation, operation } from '../definition.ts';
import { readReplication } from '../host-status/replication.ts';
import { field, onlyGiven, required, withDefault } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';
import { inLocalZone, invalid, listOf, parseTimeMs, type Duration } from '../parse.ts';
import { checkNewestPoints, type CheckedVm } from '../recovery/check-repository.ts';
import { deleteUnusedBranch, readPoints, type ListedPoint } from '../recovery/points.ts';
import { readRepositories } from '../recovery/repositories.ts';
import { heartbeatOf } from '../temporal/heartbeat.ts';
import type { Workflow } from '../temporal/workflow.ts';

const protection = (
  verb: string, type: string,
): Workflow<{ readonly vm: string }, ProtectionOutcome, ReplicationStatus> => ({
  type, id: ({ vm }) => `${verb}/${vm}`, repeat: 'separate', summary: ({ vm }) => `${verb} ${vm}`,
  progress: heartbeatOf(),
});
const result = results.protectionOutcome;
const optionOfSetting: Record<string, string> =
  { repository: 'to', excludedDisks: 'excludeDisk', name: 'as', segments: 'segment' };

export const protectVm = longOperation({
  route: 'POST /v1/vms/{vm}/protect', command: 'protect <vm>', access: 'operate', resource: 'vm',
  summary: 'Replicate a VM to a repository; what is left out keeps its value',
  input: {
    to: kinds.text('repository', 'the repository; needed the first time'),
    rpo: kinds.passed<Duration>(json.duration, { argument: 'time',
      help: 'most recent writes that may be lost; none: points on demand only; default 5s' }),
    fencing: kinds.passed<string>(z.enum(fencingModes), { argument: 'mode',
      help: 'manual (default) or witness: what proves that the old copy is off' }),
    group: kinds.text('name', 'consistency group with a common point each minute, or none'),
    applicationConsistentEvery: kinds.passed<Duration>(json.duration, { argument: 'time', help:
      'freeze the file systems this often, or none; default 1h if the VM has a guest agent' }),
    excludeDisk: kinds.passed<readonly string[]>(z.array(json.text), {
      argument: 'names',
      parse: (text, earlier: string[] | undefined) => [...earlier ?? [], ...listOf(text)],
      help: 'all disks to leave out, or none; a restore makes them blank (comma-separated)' }),
    fullCopy: kinds.toggle('start a new chain of points with a full copy, e.g. after damage'),
    wait: withDefault(kinds.toggle('return before the first point is complete'), true),
  },
  workflow: protection('protect', protectVmType), result,
  prepare: ({ optionName }, { vm, wait, fullCopy, to, excludeDisk, ...settings }) => ({
    vm, wait, ...onlyGiven({ fullCopy }), ...checkInput({
      schema: z.strictObject(protectionFields), source: 'protect',
      value: { repository: to, ...onlyGiven({ excludedDisks: excludeDisk }), ...settings },
      fieldName: ([key]) => optionName(optionOfSetting[String(key)] ?? String(key)),
    }),
  }),
});

const ofDomains: Workflow<{ readonly host: string }, ProtectDomainsOutcome, ReplicationStatus> = {
  type: protectDomainsType, id: ({ host }) => `protect-domains/${host}`, repeat: 'separate',
  summary: ({ host }) => `protect libvirt's domains on ${host}`, progress: heartbeatOf(),
};

/** `NETWORK=SEGMENT`, or a segment for all other networks. */
const segmentsOf = (texts: readonly string[]): Record<string, string> => Object.fromEntries(
  texts.map((text) => /^(.+)=(.*)$/s.exec(text)?.slice(1) ?? ['*', text]));

/** Its command is `protect --libvirt`. */
export const protectDomains = longOperation({
  route: 'POST /v1/hosts/{host}/protect-domains', access: 'administer', resource: 'cluster',
  summary: "Replicate domains of a host's libvirt, which goes on managing them",
  input: {
    domain: kinds.checked(json.text), all: withDefault(kinds.toggle(), false),
    to: kinds.checked(json.text), as: kinds.checked(json.text),
    rpo: kinds.passed<Duration>(json.duration), rawDisks: kinds.choice(rawDiskModes),
    applicationConsistentEvery: kinds.passed<Duration>(json.duration),
    excludeDisk: kinds.passed<readonly string[]>(z.array(json.text)),
    segment: kinds.passed<readonly string[]>(z.array(json.text)),
    dryRun: withDefault(kinds.toggle(), false), wait: withDefault(kinds.toggle(), true),
  },
  workflow: ofDomains, result: results.protectDomainsOutcome,
  prepare: ({ optionName }, { host, all, dryRun, wait, to, as, excludeDisk, segment, ...rest }) => {
    if (all === (rest.domain !== undefined)) {
      throw new CodedError('input/invalid', 'name either one domain or all of them');
    }
    if (all && (as ?? excludeDisk) !== undefined) {
      throw new CodedError('input/invalid',
        `${optionName('as')} and ${optionName('excludeDisk')} are for one domain`);
    }
    const segments = segment && segmentsOf(segment);
    return { host, dryRun, wait, ...checkInput({
      schema: z.strictObject(domainFields), source: 'protect',
      value: onlyGiven({ ...rest, repository: to, name: as, excludedDisks: excludeDisk, segments }),
      fieldName: ([key]) => optionName(optionOfSetting[String(key)] ?? String(key)),
    }) };
  },
});

export const unprotectVm = longOperation({
  route: 'POST /v1/vms/{vm}/unprotect', command: 'unprotect <vm>',
  summary: 'Stop replicating a VM; its points stay', access: 'administer', resource: 'vm',
  input: { force: withDefault(kinds.toggle(
    'end witness fencing without the repository, and never recover from it then; '
    + 'forget a libvirt domain without its host'), false) },
  workflow: protection('unprotect', unprotectVmType), result, prepare: (_, input) => input,
});

export const backupVm = longOperation({
  route: 'POST /v1/vms/{vm}/backup', command: 'backup <vm>',
  summary: 'Store one point of a protected VM now',
  access: 'operate', resource: 'vm', inProjects: true,
  workflow: protection('backup', backupVmType), result, prepare: (_, input) => input,
});

export const listProtections = listOperation({
  route: 'GET /v1/protections', summary: 'List protected VMs with the age of their newest point',
  access: 'read', resource: 'projects', inProjects: true,
  input: { vm: kinds.vmName() },
  perform: async ({ backend }, { vm }) => readReplication(backend, await (await backend.ledger())
    .listVms({ keys: [vm === undefined ? 'protected' : nameKey(vm)], form: 'summary' })),
  item: resources.protection, key: ({ vm }) => vm,
});

export const listPoints = listOperation({
  route: 'GET /v1/vms/{vm}/points', command: 'points <vm>',
  summary: 'List a VM\'s recovery points, newest first',
  access: 'read', resource: 'points', inProjects: true,
  input: {
    from: kinds.source, limit: kinds.limit(20),
    until: field(json.text, (text: string, option, { world }) => {
      const atMs = parseTimeMs(text, world.now());
      if (atMs !== null) return atMs;
      throw invalid(text,
        `${option} takes a time with a zone, e.g. 2026-03-01T14:00Z, or "2h ago"`);
    }, { argument: 'time', parse: inLocalZone,
      help: 'only points up to this time: 2026-03-01T14:00Z, or "2h ago"' }),
  },
  perform: (context, { vm, from, limit, until }): Promise<readonly ListedPoint[]> =>
    readPoints(context, vm, { from, countMax: limit, ...onlyGiven({ capturedUntilMs: until }) }),
  item: resources.point, history: true,
  key: ({ repository, branch, sequence }) => `${repository} ${branch} ${sequence}`,
});

export const listRepositories = listOperation({
  route: 'GET /v1/repositories', command: 'repository list', summary: 'List repositories',
  access: 'read', resource: 'cluster',
  perform: readRepositories, item: resources.repository, key: ({ name }) => name,
});

export const checkRepository = operation({
  route: 'POST /v1/repositories/{name}/check', command: 'repository check <name>',
  summary: 'Check that the newest point of each VM opens',
  access: 'operate', resource: 'cluster', readOnly: true,
  input: {
    // This can take hours, which no HTTP request lasts.
    verify: withDefault({
      ...kinds.toggle('also download and verify every block of those points'), json: null,
    }, false),
    onChecked: kinds.passed<(vm: CheckedVm) => void>(null),
  },
  perform: async (context, { name, verify, onChecked }) => {
    const vms: CheckedVm[] = [];
    for await (const vm of checkNewestPoints(context, name, { verify })) {
      vms.push(vm);
      onChecked?.(vm);
    }
    return vms;
  },
  present: (vms) =>
    ({ vms: vms.map(({ id, isOverdue, failure }) => ({ id, isOverdue, failure })) }),
  output: resources.details, result: results.repositoryCheck,
});

export const deleteBranch = operation({
  route: 'POST /v1/repositories/{name}/delete-branch',
  command: 'repository delete-branch <name> <vm> <branch>',
  summary: 'Delete all points of a branch, such as those of a deleted VM',
  access: 'administer', resource: 'named-vm',
  input: { vm: required(kinds.vmName()), branch: required(kinds.checked(json.text)) },
  perform: (context, { name, vm, branch }) => deleteUnusedBranch(context, name, vm, branch),
  output: resources.details, result: results.deletedBranch,
});
