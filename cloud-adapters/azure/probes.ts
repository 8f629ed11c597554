/** What the adapter assumes of Azure, for `cloud verify`. */
import type { CloudProbe, ProbeAnswer, ProbeScene } from '../../contracts/cloud/adapter.ts';
import { isCloudError } from '../../contracts/cloud/errors.ts';
import { mib } from '../../contracts/units.ts';
import { patchedDisk } from '../probe-disk.ts';
import { ignoring } from '../session.ts';
import type { Azure } from './account.ts';
import { entriesOf, isOldVersion, parsePoint } from './blobs.ts';
import { retag } from './claims.ts';
import { putVm } from './launch.ts';
import { located, tryOperation } from './operations.ts';
import { followDisks } from './policy.ts';
import { missingRights } from './rights.ts';
import { requireVm } from './vms.ts';

type Experiment = (azure: Azure, scene: ProbeScene) => Promise<ProbeAnswer>;

const source = patchedDisk(mib, [{ offset: 0, data: Buffer.from('probe') }]);

const refusal = (isRefused: boolean): ProbeAnswer =>
  ({ holds: isRefused, seen: `Azure ${isRefused ? 'refused' : 'carried out'} the request.` });

const writeLatePage: Experiment = async ({ session, container }, { cloud, key }) => {
  const { name, label } = parsePoint((await cloud.write({ key: key('full'), source })).id);
  const conditions = { ifSequenceNumberEqualTo: Number(label) + 1 };
  return refusal(await ignoring(session.change('PutPage', (abortSignal) =>
    container.getPageBlobClient(name).clearPages(0, 512, { conditions, abortSignal })),
  'SequenceNumberConditionNotMet') === undefined);
};

const writeRounds: Experiment = async (azure, { cloud, key }) => {
  const parent = await cloud.write({ key: key('full'), source });
  await cloud.write({ key: key('discarded'), source, parent });
  await cloud.discardWrite(key('discarded'), parent);
  const { name } = parsePoint((await cloud.write({ key: key('round'), source, parent })).id);
  await cloud.remove(parent);
  const isInPlace = name === parsePoint(parent.id).name;
  const versions = (await entriesOf(azure, name)).filter(isOldVersion).length;
  return {
    holds: isInPlace && versions === 0,
    seen: `The round went to ${isInPlace ? 'the same' : 'a new'} blob; ${versions} versions stay.`,
  };
};

const retagStale: Experiment = async (azure, { vm: { id } }) => {
  const before = await requireVm(azure, id);
  const { tags = {} } = before;
  await retag(azure, before, { ...tags, 'novacron-probe': 'changed' });
  const isRefused = !await retag(azure, before, tags);
  await retag(azure, await requireVm(azure, id), tags);
  return refusal(isRefused);
};

const deleteHeldNic: Experiment = async (azure, { prepared: { parts } }) =>
  refusal(isCloudError(await tryOperation(azure, 'networkInterfaces.delete', (options) =>
    azure.network.networkInterfaces.delete(...located(parts['nic']), options))));

/** `launch` would miss the NIC by itself, but a delayed request has passed that check. */
const launchWithoutNic: Experiment = async (azure, { cloud, key, prepared }) => {
  const late =
    await cloud.prepare({ ...prepared, key: key('late'), disks: prepared.disks.slice(0, 1) });
  await cloud.revoke(late);
  const ended = await putVm(azure, late).catch((error: unknown) => error);
  if (!(ended instanceof Error)) return refusal(false);
  // A refusal for another reason, such as a quota, settles nothing.
  if (!ended.message.includes(located(late.parts['nic'])[1])) throw ended;
  return refusal(true);
};

/** The suite has followed such operations by now. */
const reportDiskRight: Experiment = async (azure) => {
  const lacksIt = (await missingRights(azure, azure.groupId, [followDisks])).length > 0;
  return { holds: true, seen: `It followed them ${lacksIt ? 'without' : 'with'} ${followDisks}.` };
};

export const probes = (azure: Azure): CloudProbe[] => [
  { id: 'snapshot-import', settledBy: 'boot',
    assumption: 'A copy of a blob snapshot imports as a disk that boots without an agent.' },
  { id: 'range-md5', settledBy: 'read',
    assumption: 'A ranged read of a managed snapshot carries an MD5 checksum.' },
  { id: 'page-diff', settledBy: 'read-changes',
    assumption: 'Two incremental snapshots of a disk tell which pages changed.' },
  { id: 'rounds-in-place', settledBy: (scene) => writeRounds(azure, scene),
    assumption: 'Rounds stay in one blob, also after a rollback, and leave no old versions.' },
  { id: 'late-page', settledBy: (scene) => writeLatePage(azure, scene),
    assumption: 'A page blob refuses a write under another sequence number.' },
  { id: 'stale-etag', settledBy: (scene) => retagStale(azure, scene),
    assumption: 'Of two changes of a VM\'s tags under one ETag, the second fails.' },
  { id: 'held-nic', settledBy: (scene) => deleteHeldNic(azure, scene),
    assumption: 'A NIC cannot be deleted while a VM has it.' },
  { id: 'deleted-nic', settledBy: (scene) => launchWithoutNic(azure, scene),
    assumption: 'No VM can be created with a deleted NIC.' },
  { id: 'disk-operations', settledBy: (scene) => reportDiskRight(azure, scene),
    assumption: 'The identity can follow the operations of disks and snapshots.' },
];
