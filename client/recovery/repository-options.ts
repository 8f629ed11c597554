/** Reads what an operator gives to `novacron repository add`. No error quotes a secret. */
import { resolve } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import { readInputFile, readInputText } from '../../lib/input-file.ts';

/** A directory becomes a `file://` URL. */
export function readRepositoryUrl(text: string): string {
  const [, scheme = 'file', place = ''] = /^(?:([\w+.-]+):\/\/)?(.*[^/])?/s.exec(text) ?? [];
  const isDirectory = text.includes('://') ? place.startsWith('/') : place !== '';
  if (scheme === 'file' && isDirectory) return `file://${resolve(place)}`;
  const isBucket = /^[a-z0-9][a-z0-9._-]+(\/\w[\w.=-]*)*$/.test(place);
  if (['s3', 'az', 'gs'].includes(scheme) && isBucket) return `${scheme}://${place}`;
  throw new CodedError('input/invalid', 'the location is a directory, s3://BUCKET[/PREFIX], '
    + 'az://CONTAINER[/PREFIX] or gs://BUCKET[/PREFIX], without credentials');
}

export function readStoreEndpoint(text: string, option: string): string {
  const isUrl = /^https?:\/\/[^\s@?#/]+(\/[^\s?#]*)?$/.test(text) && URL.canParse(text);
  if (isUrl) return text.replace(/(?<!\/)\/+$/, '');
  throw new CodedError('input/invalid',
    `${option} takes a URL without credentials, e.g. https://s3.example.com:9000`);
}

export const repositoryKeyPattern = /^[0-9a-f]{64}$/;

export function readRepositoryKey(path: string): string {
  const key = readInputText(path).trim().toLowerCase();
  if (repositoryKeyPattern.test(key)) return key;
  throw new CodedError('input/invalid', `${path}: a repository key is 64 hex digits`);
}

/** A YAML or JSON map of `object_store` options, or the key file of a Google service account. */
export function readCredentials(path: string): Record<string, string> {
  const content = readInputFile(path) as Record<string, unknown>;
  if (content['type'] === 'service_account') {
    return { google_service_account_key: JSON.stringify(content) };
  }
  const options = typeof content === 'object' ? Object.entries(content) : [];
  const isOption = ([name, value]: [string, unknown]): boolean =>
    /^[a-z]\w{1,63}$/i.test(name) && typeof value === 'string' && value !== '';
  if (options.length > 0 && options.every(isOption)) {
    return Object.fromEntries(
      options.map(([name, value]) => [name.toLowerCase(), `${value}`.trim()]));
  }
  throw new CodedError('input/invalid', `${path}: expected YAML or JSON with text values, such as `
    + '"aws_access_key_id: ID" and "aws_secret_access_key: SECRET"');
}
