/**
 * Parser of ledger events that come from outside. Strict: a field that this version does not know
 * could change the meaning of an event, so it is refused instead of dropped.
 */
import { z } from 'zod';
import { editModes } from '../../contracts/guest/edit.ts';
import {
  isHostName, isIncarnation, isSiteName, isVmName, parseMigrationId, parseSiteVm,
} from '../../contracts/identity.ts';
import type {
  HostName, Incarnation, MigrationId, SiteName, SiteVm, VmName,
} from '../../contracts/identity.ts';
import {
  cloudAddresses, cloudMoveRequest, cloudResidence, cloudRunField, launchField,
} from '../../contracts/cloud/ownership.ts';
import { deferredCommands } from '../../contracts/edge/host.ts';
import { journalReport } from '../../contracts/edge/journal.ts';
import { siteEpochMax } from '../../contracts/epoch.ts';
import { libvirtResidence } from '../../contracts/libvirt/residence.ts';
import { limits } from '../../contracts/limits.ts';
import type { LedgerEvent } from '../../contracts/ownership.ts';
import { labelKey, labelValue, placementField } from '../../contracts/placement/rules.ts';
import { settingsPatch } from '../../contracts/rollout/settings.ts';
import { fenceEvidence } from '../../contracts/recovery/recovery.ts';
import { protection } from '../../contracts/recovery/protection.ts';
import { projectEntry } from '../../contracts/api/project.ts';
import { repositoryEntry } from '../../contracts/recovery/repository.ts';
import { hostFacts, vmSpec } from '../../contracts/runner.ts';
import { recordEvent } from './record-events.ts';
import { ledgerBounds } from './state.ts';

/** Events of one proposal; the longest real batch (ready, commit, started) has three. */
export const eventsPerProposalMax = 16;

const vm = z.custom<VmName>((value) => typeof value === 'string' && isVmName(value), 'a VM name');
const host = z.custom<HostName>(
  (value) => typeof value === 'string' && isHostName(value), 'a host name');
const migration = z.custom<MigrationId>(
  (value) => typeof value === 'string' && parseMigrationId(value) !== null, 'a migration id');
const incarnation = z.custom<Incarnation>(
  (value) => typeof value === 'string' && isIncarnation(value), '32 hex digits');
const count = z.int().min(0);
const epoch = count;
const reason = z.string().max(ledgerBounds.reasonLengthMax);
const hexDigest = z.string().max(256);
const signature = z.string().max(256);

const transferRecord = z.strictObject({
  version: z.literal(1), migration, epoch, digest: hexDigest, missingDigest: hexDigest,
  missingPageCount: count, ioSequence: z.array(count).max(limits.diskCountMax), signature,
});
const siteVm = z.custom<SiteVm>(
  (value) => typeof value === 'string' && parseSiteVm(value) !== null, 'SITE/NAME');
const siteEpoch = z.int().min(1).max(siteEpochMax);
const site = z.strictObject({ vm: siteVm, epoch: siteEpoch });
const far = z.strictObject({
  site: z.custom<SiteName>((value) => typeof value === 'string' && isSiteName(value), 'a site'),
  address: z.string().max(100), port: z.int().min(1).max(65_535),
});
const arrival = z.strictObject({ incarnation, quiesced: signature });
const ofMove = { vm, migration, epoch };
const ofEpoch = { vm, epoch };
const ofRecovery = {
  ...ofEpoch, spec: vmSpec, protection, evidence: fenceEvidence,
  point: z.strictObject({ repository: reason, vm: reason, branch: reason, sequence: count }),
};
const offline = z.literal(true).exactOptional();

export const eventFields = { vm, host, migration, incarnation, count, transferRecord };

const ledgerEvent = z.discriminatedUnion('kind', [
  z.strictObject({ kind: z.literal('create'), vm, host, spec: vmSpec, site: site.exactOptional() }),
  z.strictObject({ kind: z.literal('expect'), vm, of: siteVm, spec: vmSpec }),
  z.strictObject({ kind: z.literal('cede'), ...ofEpoch, reason: reason.exactOptional() }),
  z.strictObject({
    kind: z.literal('recover'), ...ofRecovery, host, libvirt: libvirtResidence.exactOptional() }),
  z.strictObject({
    kind: z.literal('share'), ...ofEpoch, site: site.nullable(), naming: count }),
  z.strictObject({ kind: z.literal('given'), ...ofEpoch, site }),
  z.strictObject({ kind: z.literal('protect'), ...ofEpoch, protection: protection.nullable() }),
  z.strictObject({
    kind: z.literal('label-vm'), vm, placement: placementField.exactOptional(),
    labels: z.record(labelKey, labelValue.nullable()).exactOptional(),
  }),
  z.strictObject({
    kind: z.literal('edit-spec'), ...ofEpoch, spec: vmSpec, specVersion: count,
    mode: z.enum(editModes).optional(),
  }),
  z.strictObject({ kind: z.literal('delete'), ...ofEpoch }),
  z.strictObject({
    kind: z.literal('desire'), ...ofEpoch, desired: z.enum(['running', 'stopped']),
  }),
  z.strictObject({
    kind: z.literal('prepare'), ...ofMove, target: host, postCopyAllowed: z.boolean(),
    commitDelegated: z.boolean(), far: far.exactOptional(), siteEpoch: siteEpoch.exactOptional(),
    offline,
  }),
  z.strictObject({ kind: z.literal('quiesced'), ...ofMove, record: transferRecord }),
  z.strictObject({
    kind: z.literal('ready'), ...ofMove, record: transferRecord, arrival: arrival.exactOptional(),
  }),
  z.strictObject({ kind: z.literal('commit'), ...ofMove, offline }),
  z.strictObject({ kind: z.literal('abort'), ...ofMove, reason }),
  z.strictObject({
    kind: z.literal('started'), ...ofEpoch, incarnation, imageStamp: count.nullable(),
  }),
  z.strictObject({ kind: z.literal('revert'), ...ofMove, reason }),
  z.strictObject({ kind: z.literal('declined'), ...ofMove, incarnation, signature }),
  z.strictObject({ kind: z.literal('settle'), ...ofMove, missingPageCount: count.optional() }),
  z.strictObject({
    kind: z.literal('restart'), ...ofEpoch, incarnation, reason: reason.optional(),
  }),
  z.strictObject({
    kind: z.literal('failover'), ...ofEpoch, to: host, fenceProof: reason.nullable(),
  }),
  z.strictObject({ kind: z.literal('renew'), ...ofEpoch, frozen: z.literal(true).optional() }),
  cloudMoveRequest.extend({ kind: z.literal('cloud-open'), ...ofEpoch }),
  z.strictObject({
    kind: z.enum(['cloud-abort', 'cloud-keep', 'cloud-revoke']), vm, run: cloudRunField }),
  z.strictObject({
    kind: z.literal('cloud-stop'), vm, run: cloudRunField,
    isSourceMarked: z.literal(true).exactOptional(),
  }),
  z.strictObject({
    kind: z.literal('cloud-return'), vm, run: cloudRunField, fence: reason.exactOptional() }),
  z.strictObject({
    kind: z.literal('cloud-recommit'), vm, run: cloudRunField, revoked: launchField,
    launch: launchField,
  }),
  z.strictObject({
    kind: z.literal('cloud-relaunch'), vm, run: cloudRunField, cloud: cloudResidence }),
  z.strictObject({
    kind: z.literal('cloud-commit'), vm, run: cloudRunField,
    launch: launchField.exactOptional(), spec: vmSpec.exactOptional(),
  }),
  z.strictObject({
    kind: z.literal('cloud-settle'), vm, run: cloudRunField, cloud: cloudResidence.nullable() }),
  z.strictObject({ kind: z.literal('cloud-adopt'), vm, spec: vmSpec, cloud: cloudResidence }),
  z.strictObject({ kind: z.literal('cloud-recover'), ...ofRecovery, cloud: cloudResidence }),
  z.strictObject({
    kind: z.literal('cloud-launched'), vm, run: cloudRunField,
    instance: cloudResidence.shape.instance, ...cloudAddresses.shape,
  }),
  z.strictObject({ kind: z.literal('cloud-release'), ...ofEpoch }),
  z.strictObject({ kind: z.literal('libvirt-adopt'), vm, spec: vmSpec, libvirt: libvirtResidence }),
  libvirtResidence.pick({ domain: true, state: true })
    .extend({ kind: z.literal('libvirt-report'), ...ofEpoch, spec: vmSpec }),
  z.strictObject({ kind: z.literal('libvirt-release'), ...ofEpoch }),
  z.strictObject({ kind: z.literal('set-project'), project: projectEntry }),
  z.strictObject({ kind: z.literal('remove-project'), name: projectEntry.shape.name }),
  z.strictObject({
    kind: z.literal('add-repository'), repository: repositoryEntry,
    replacesSettings: z.literal(true).exactOptional(),
  }),
  z.strictObject({ kind: z.literal('remove-repository'), name: repositoryEntry.shape.name }),
  recordEvent,
  z.strictObject({
    kind: z.literal('defer'), vm, host, desired: z.enum(['running', 'stopped']),
    command: z.enum(deferredCommands), graceMs: count.exactOptional(),
    imageHost: host.exactOptional(),
  }),
  z.strictObject({
    kind: z.literal('applied'), vm, index: count,
    failure: z.strictObject({ code: z.string().max(64), detail: reason }).exactOptional(),
  }),
  z.strictObject({ kind: z.literal('report-host'), report: journalReport }),
  z.strictObject({
    kind: z.literal('join-host'), facts: hostFacts, publicKeyPem: z.string().max(2_048),
  }),
  z.strictObject({ kind: z.literal('cordon-host'), host, cordoned: z.boolean() }),
  z.strictObject({
    kind: z.literal('configure-host'), host, set: settingsPatch,
    expect: settingsPatch.exactOptional(),
  }),
  z.strictObject({ kind: z.literal('remove-host'), host }),
  z.strictObject({ kind: z.literal('readmit-host'), host }),
]);

const proposal = z.array(ledgerEvent).min(1).max(eventsPerProposalMax);

/** Events of one proposal, or what is wrong with them in one line. */
export function parseEvents(value: unknown): readonly LedgerEvent[] | { readonly problem: string } {
  const parsed = proposal.safeParse(value);
  if (parsed.success) return parsed.data as readonly LedgerEvent[];
  const [issue] = parsed.error.issues;
  return { problem: `events.${issue?.path.join('.')}: ${issue?.message}`.slice(0, 300) };
}
