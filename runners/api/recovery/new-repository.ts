/** Adds a repository whose key and credentials come in the request, where the CLI reads files. */
import { access, constants, readdir } from 'node:fs/promises';
import { z } from 'zod';
import { addRepository } from '../../../client/recovery/add-repository.ts';
import { readRepositories } from '../../../client/recovery/repositories.ts';
import { readRepositoryUrl } from '../../../client/recovery/repository-options.ts';
import { checkRepositoryUsers } from '../../../client/recovery/repository-users.ts';
import { optional, text } from '../../../contracts/api/requests.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { repositoryName } from '../../../contracts/input/fields.ts';
import {
  directoryOf, isForeignEntry, repositoryGroup,
} from '../../../lib/repository/shared-directory.ts';
import { httpOperation, type Call } from '../operation.ts';

/**
 * By the location's scheme. Other options of object_store, or fewer, would make this server use its
 * own files or its machine's identity.
 */
const credentialNames: Readonly<Record<string, readonly string[]>> = {
  file: [], s3: ['aws_access_key_id', 'aws_secret_access_key'],
  az: ['azure_storage_account_key', 'azure_storage_account_name'],
  gs: ['google_service_account_key'],
};

const refusal = (detail: string): CodedError => new CodedError('input/invalid', detail);

/** A directory that does not exist is mistyped or not mounted. */
async function requireDirectory(path: string): Promise<void> {
  const names = await access(path, constants.W_OK).then(() => readdir(path)).catch(({ code }) => {
    throw refusal(`${path} ${code === 'ENOENT' ? 'does not exist on the machine of'
      : 'cannot be written by'} the API server. Mount it on every machine, and run `
      + `\`install -d -m 2770 -g ${repositoryGroup.name} DIRECTORY\` as root`);
  });
  if (names.some(isForeignEntry)) throw refusal(`${path} holds other files; choose an empty one`);
}

async function requireUsable(location: string, credentials: object): Promise<void> {
  if (!/^\/|:\/\//.test(location)) throw refusal('location: write an absolute path, or a URL');
  const url = readRepositoryUrl(location);
  const needed = credentialNames[url.replace(/:.*/s, '')] ?? [];
  if (Object.keys(credentials).toSorted().join() !== needed.join()) {
    throw refusal(`secretCredentials: this location takes ${needed.join(' and ') || 'none'}`);
  }
  const directory = directoryOf(url);
  if (directory !== null) await requireDirectory(directory);
}

async function machinesWithout(call: Call, name: string): Promise<string[]> {
  const { hosts, controlWorker } = await checkRepositoryUsers(call, name, { isUsableHere: true });
  return [...hosts, { host: 'The control worker', ...controlWorker }].flatMap((one) => (
    'failure' in one ? `${one.host} cannot use it: ${one.failure.detail}`
      : 'reason' in one ? `${one.host} was not checked: ${one.reason}` : []));
}

export const addRepositoryOperation = httpOperation({
  id: 'addRepository', route: 'POST /v1/repositories', cli: ['repository add'],
  summary: 'Add a repository, and create it if its store is empty',
  access: 'administer', resource: 'cluster',
  input: {
    name: repositoryName,
    location: text.describe('An existing directory, `s3://BUCKET/PREFIX`, `az://…` or `gs://…`'),
    secretKey: z.string()
      .describe('32 random bytes in hex. Keep a copy: nothing can be restored without it'),
    secretCredentials: z.record(text, z.string().min(1)).optional(),
    ...optional({ endpoint: text, region: text, retention: text }),
  },
  output: z.object({ name: z.string(), created: z.boolean(), warnings: z.array(z.string()) }),
  run: async (call, { name, location, secretKey: key, secretCredentials, ...settings }) => {
    if ((await readRepositories(call)).some((one) => one.name === name)) {
      throw refusal(`${name} exists; choose another name`);
    }
    // Checked here, because a schema's message would quote the key, also in the audit log.
    if (!/^[0-9a-f]{64}$/.test(key)) throw refusal('a repository key is 64 hex digits');
    const secrets = { key, credentials: secretCredentials ?? {} };
    await requireUsable(location, secrets.credentials);
    const { created, notices } =
      await addRepository(call, name, location, { ...settings, secrets });
    return { name, created, warnings: [...notices, ...await machinesWithout(call, name)] };
  },
});
