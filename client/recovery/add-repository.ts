/** Adds a repository to the cluster, and creates it in an empty store. */
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { CodedError } from '../../contracts/failures.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { defaultRetention, repositoryEntry } from '../../contracts/recovery/repository.ts';
import type { RepositoryEntry, RepositorySecrets } from '../../contracts/recovery/repository.ts';
import { secretFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import { encryptSecrets, maintenanceCredentials } from '../../lib/repository/registry.ts';
import { Repository } from '../../lib/repository/repository.ts';
import {
  directoryOf, rootFileSystemNotices, shareRepository,
} from '../../lib/repository/shared-directory.ts';
import type { ClientContext } from '../context.ts';
import { hasCode } from '../failure-of-error.ts';
import { scheduleMaintenance } from '../operations/schedules.ts';
import { recordRepository, viewOf } from './repositories.ts';
import { outdatedHosts } from './repository-format.ts';
import {
  readCredentials, readRepositoryKey, readRepositoryUrl, readStoreEndpoint,
} from './repository-options.ts';
import { settleRetention } from './retention-on-add.ts';
import { readRetention } from './retention-text.ts';
import { ledgerTiers } from './retention.ts';
import { readStoreSettings, type StoreOptions } from './store-settings.ts';

interface Settings extends StoreOptions {
  readonly endpoint?: string;
  readonly region?: string;
  readonly credentialsFile?: string;
  readonly ambientCredentials?: boolean;
  /** For all but the hosts. They stay until another file or `none` is given. */
  readonly maintenanceCredentialsFile?: string;
}

export interface AddRepositoryOptions extends Settings {
  /** Created if neither it nor the repository exists. */
  readonly keyFile: string;
}

/** The API has the secrets themselves. */
type Options = AddRepositoryOptions | (Settings & { readonly secrets: RepositorySecrets });

function credentialsOf(
  { optionName }: ClientContext, url: string, options: AddRepositoryOptions,
): Record<string, string> | null {
  const { credentialsFile, ambientCredentials = false, endpoint, region } = options;
  const choiceCount = Number(credentialsFile !== undefined) + Number(ambientCredentials);
  if (url.startsWith('file:')) {
    const other = endpoint ?? region ?? options.maintenanceCredentialsFile;
    if (choiceCount === 0 && other === undefined) return {};
    throw new CodedError('input/invalid', 'a directory takes no credentials, endpoint or region');
  }
  if (choiceCount === 1) {
    return credentialsFile === undefined ? null : readCredentials(credentialsFile);
  }
  throw new CodedError('input/invalid',
    `give either ${optionName('credentialsFile')} or ${optionName('ambientCredentials')}`);
}

/** Opens the store, and formats it if it is empty. A new key is on disk before it is used. */
async function prepareStore(
  access: Omit<ConstructorParameters<typeof Repository>[0], 'key'>, options: Options, format: 1 | 2,
): Promise<{ key: string; created: boolean; format: number; keyCreated: boolean }> {
  const create = access.asOfMs === undefined;
  if ('secrets' in options) {
    const { key } = options.secrets;
    const checked = await new Repository({ ...access, key }).check({ create, format });
    return { key, keyCreated: false, ...checked };
  }
  const { keyFile } = options;
  const keyCreated = create && !existsSync(keyFile);
  const key = keyCreated ? randomBytes(32).toString('hex') : readRepositoryKey(keyFile);
  const repository = new Repository({ ...access, key });
  if (keyCreated) {
    await repository.listVms().catch((error: unknown) => {
      if (hasCode(error, 'repository/key')) {
        throw new CodedError('repository/key', `${access.url} exists, but ${keyFile} does not`);
      }
      const isEmpty = hasCode(error, 'repository/refused', 'repository/unreachable')
        && (access.url.startsWith('file:') || error.detail.endsWith('holds no repository'));
      if (!isEmpty) throw error;
    });
    await writeFileAtomically({ path: keyFile, data: `${key}\n`, mode: secretFileMode });
  }
  return { key, keyCreated, ...await repository.check({ create, format }) };
}

/** A missing directory is created, as scripts expect, but it may be mistyped or not mounted. */
export const createdNotice = (name: string, directory: string): string =>
  `${directory} did not exist and was created. If it is mistyped or not mounted, run `
  + `\`novacron repository remove ${name}\``;

function noticesOfDirectory(name: string, url: string): string[] {
  const directory = directoryOf(url);
  return directory === null || existsSync(directory) ? [] : [createdNotice(name, directory)];
}

function settingsOf(
  { optionName, world }: ClientContext, { name, url }: Pick<RepositoryEntry, 'name' | 'url'>,
  options: Settings, old: RepositoryEntry | undefined,
): RepositoryEntry {
  if (old !== undefined && old.url !== url) {
    throw new CodedError('input/invalid', `${name} is already ${old.url}; choose another name, `
      + `or run \`novacron repository remove ${name}\` first`);
  }
  return checkInput({ schema: repositoryEntry, source: 'the repository', value: {
    name, url, secrets: '', region: options.region ?? old?.region ?? null,
    endpoint: options.endpoint === undefined ? old?.endpoint ?? null
      : readStoreEndpoint(options.endpoint, optionName('endpoint')),
    retention: options.retention === undefined ? old?.retention ?? defaultRetention
      : ledgerTiers(readRetention(options.retention, optionName('retention'))),
    ...readStoreSettings(url, options, old, world.now()),
  } });
}

function maintenanceOf(
  { maintenanceCredentialsFile: file }: Settings, old: RepositoryEntry | undefined,
  payloadKeysPath: string | null,
): ReturnType<typeof maintenanceCredentials> {
  if (file === undefined) return old && maintenanceCredentials(old, payloadKeysPath);
  return file === 'none' ? undefined : readCredentials(file);
}

/** Adds a repository to the cluster. Adding it again replaces its credentials and settings. */
export async function addRepository(
  context: ClientContext, name: string, location: string, options: Options,
) {
  const { backend } = context;
  const url = readRepositoryUrl(location);
  const credentials =
    'secrets' in options ? options.secrets.credentials : credentialsOf(context, url, options);
  const old = (await (await backend.ledger()).listRepositories()).find((one) => one.name === name);
  const settings = settingsOf(context, { name, url }, options, old);
  const { payloadKeysPath } = await backend.config();
  const maintenance = maintenanceOf(options, old, payloadKeysPath);
  const access = { ...settings, credentials: maintenance ?? credentials };
  const directoryNotices = noticesOfDirectory(name, url);
  const format = (await outdatedHosts(context)).length === 0 ? 2 : 1;
  const { key, ...prepared } = await prepareStore(access, options, format);
  const { tiers, notices } = await settleRetention(context, {
    name, repository: new Repository({ ...access, key }),
    created: prepared.created, given: options.retention, recorded: old?.retention,
  });
  settings.retention = ledgerTiers(tiers);
  const sharing = await shareRepository(url);
  const secrets = encryptSecrets({ key, credentials }, payloadKeysPath);
  if (maintenance) {
    settings.maintenanceSecrets = encryptSecrets({ credentials: maintenance }, payloadKeysPath);
  }
  await recordRepository(context, { ...settings, secrets });
  // A recovery site's default must not delete what the protected site's retention keeps.
  const schedule = prepared.created || options.retention !== undefined ? `maintain-${name}` : null;
  if (schedule !== null) {
    await scheduleMaintenance.run(context, { repository: name, every: '5min', name: schedule })
      .catch((error: unknown) => { if (!hasCode(error, 'schedule/exists')) throw error; });
  }
  return {
    repository: { ...viewOf(settings), retention: tiers }, ...prepared, schedule, sharing,
    notices: [...directoryNotices, ...await rootFileSystemNotices(name, url), ...notices],
  };
}
