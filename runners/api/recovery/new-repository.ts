/** Adds a repository whose key and credentials come in the request, where the CLI reads files. */
import { z } from 'zod';
import { addRepository } from '../../../client/recovery/add-repository.ts';
import { readRepositories } from '../../../client/recovery/repositories.ts';
import {
  readRepositoryUrl, repositoryKeyPattern,
} from '../../../client/recovery/repository-options.ts';
import { checkRepositoryUsers } from '../../../client/recovery/repository-users.ts';
import { optional, text } from '../../../contracts/api/requests.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { repositoryName } from '../../../contracts/input/fields.ts';
import { directoryOf } from '../../../lib/repository/shared-directory.ts';
import { httpOperation, type Call } from '../operation.ts';
import { prepareDirectory } from './new-directory.ts';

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

function readLocation(location: string, credentials: object): string {
  if (!/^\/|:\/\//.test(location)) throw refusal('location: write an absolute path, or a URL');
  const url = readRepositoryUrl(location);
  const needed = credentialNames[url.replace(/:.*/s, '')] ?? [];
  if (Object.keys(credentials).toSorted().join() !== needed.join()) {
    throw refusal(`secretCredentials: this location takes ${needed.join(' and ') || 'none'}`);
  }
  return url;
}

async function machinesWithout(call: Call, name: string): Promise<string[]> {
  const { hosts, controlWorker } = await checkRepositoryUsers(call, name, { isUsableHere: true });
  return [...hosts, { host: 'The control worker', ...controlWorker }].flatMap((one) => (
    'failure' in one ? one.failure.detail
      : 'reason' in one ? `${one.host} was not checked: ${one.reason}` : []));
}

export const addRepositoryOperation = httpOperation({
  id: 'addRepository', route: 'POST /v1/repositories', cli: ['repository add'],
  summary: 'Add a repository, and create it if its store is empty',
  access: 'administer', resource: 'cluster',
  input: {
    name: repositoryName,
    location: text.describe('A directory, `s3://BUCKET/PREFIX`, `az://…` or `gs://…`'),
    secretKey: z.string().regex(repositoryKeyPattern, '64 hex digits in lower case')
      .describe('32 random bytes in hex. Keep a copy: nothing can be restored without it'),
    secretCredentials: z.record(text, z.string().min(1)).optional(),
    ...optional({ endpoint: text, region: text, retention: text }),
  },
  output: z.object({ name: z.string(), created: z.boolean(), warnings: z.array(z.string()) }),
  run: async (call, { name, location, secretKey: key, secretCredentials, ...settings }) => {
    if ((await readRepositories(call)).some((one) => one.name === name)) {
      throw refusal(`${name} exists; choose another name`);
    }
    const secrets = { key, credentials: secretCredentials ?? {} };
    const directory = directoryOf(readLocation(location, secrets.credentials));
    const warnings = directory === null ? [] : await prepareDirectory(name, directory);
    const { created, notices } =
      await addRepository(call, name, location, { ...settings, secrets });
    warnings.push(...notices, ...await machinesWithout(call, name));
    return { name, created, warnings };
  },
});
