/** The clouds that are added on this machine, and their VMs. */
import { rm } from 'node:fs/promises';
import { resolve } from 'node:path';
import { cloudConfig, type CloudConfig } from '../../contracts/cloud/config.ts';
import { providerOf, regionOf, type CloudName } from '../../contracts/cloud/places.ts';
import { CodedError } from '../../contracts/failures.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { publicFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import type { ClientContext } from '../context.ts';
import { cloudFile, cloudNames, readCloud } from './cloud-files.ts';

export interface CloudRow {
  readonly cloud: CloudName;
  /** Null if the ledger has VMs in a cloud that was not added on this machine. */
  readonly config: CloudConfig | null;
  readonly vms: readonly { readonly vm: string; readonly instance: string }[];
}

export async function readClouds({ backend }: ClientContext): Promise<CloudRow[]> {
  const { cloudDir } = await backend.config();
  const entries = await (await backend.ledger()).listVms({ keys: ['cloud'] });
  const added = cloudNames(cloudDir);
  return [...new Set([...added, ...entries.flatMap(({ cloud }) => cloud?.cloud ?? [])])]
    .map((name) => ({
      cloud: name, config: added.includes(name) ? readCloud(cloudDir, name) : null,
      vms: entries.flatMap(({ vm, cloud }) =>
        (cloud?.cloud === name ? { vm, instance: cloud.instance } : [])),
    }));
}

export async function addCloud(
  { backend, optionName }: ClientContext, cloud: CloudName, settings: Record<string, unknown>,
): Promise<string> {
  for (const key of ['credentialsFile', 'caFile']) {
    if (typeof settings[key] === 'string') settings[key] = resolve(settings[key]);
  }
  const config = checkInput({
    schema: cloudConfig, source: cloud, fieldName: ([key]) => optionName(String(key)),
    value: { ...settings, provider: providerOf(cloud), region: regionOf(cloud) },
  });
  const path = cloudFile((await backend.config()).cloudDir, cloud);
  await writeFileAtomically(
    { path, data: `${JSON.stringify(config, null, 2)}\n`, mode: publicFileMode });
  return path;
}

export async function removeCloud(context: ClientContext, cloud: CloudName): Promise<void> {
  const { cloudDir } = await context.backend.config();
  if (!cloudNames(cloudDir).includes(cloud)) throw new CodedError('cloud/unknown', cloud);
  const user = (await (await context.backend.ledger()).listVms({ keys: ['cloud'] }))
    .find((entry) => entry.cloud?.cloud === cloud || entry.cloudMove?.to === cloud);
  if (user !== undefined) throw new CodedError('vm/in-cloud', `${user.vm} uses ${cloud}`);
  await rm(cloudFile(cloudDir, cloud));
}
