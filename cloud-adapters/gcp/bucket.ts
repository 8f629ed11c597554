/** The few calls of Cloud Storage's JSON API that the adapter needs, for the objects of one run. */
import { createHash } from 'node:crypto';
import type { gaxios } from 'google-auth-library';
import { ifFound, ignoring, present, requestMsMax } from '../session.ts';
import type { Gcp } from './account.ts';

export class RunFolder {
  readonly #gcp: Gcp;
  readonly #prefix: string;
  readonly #objects: string;

  /** Without a run, it is the folder that holds all of the owner's runs. */
  constructor(gcp: Gcp, run?: string) {
    this.#gcp = gcp;
    this.#prefix = `novacron/${gcp.config.owner}/${run === undefined ? '' : `${run}/`}`;
    this.#objects = `storage/v1/b/${encodeURIComponent(gcp.config.bucket)}/o`;
  }

  urlOf = (name: string): string =>
    `https://storage.googleapis.com/${this.#gcp.config.bucket}/${this.#prefix}${name}`;

  /** Creates the object unless it exists. */
  async put(name: string, data: Buffer): Promise<void> {
    await ignoring(this.#send('objects.insert', `upload/${this.#objects}`, {
      method: 'POST', data,
      params: { uploadType: 'media', name: this.#prefix + name, ifGenerationMatch: 0 },
      headers: {
        'content-type': 'application/octet-stream',
        'x-goog-hash': `md5=${createHash('md5').update(data).digest('base64')}`,
      },
    }), 'conditionNotMet');
  }

  /** Returns a secret URL with which anyone can upload this one object. */
  async startUpload(name: string): Promise<string> {
    const { headers } = await this.#send('objects.insert', `upload/${this.#objects}`,
      { method: 'POST', params: { uploadType: 'resumable', name: this.#prefix + name }, data: {} });
    return present(headers.get('location'), 'the upload URL');
  }

  /** Concatenates up to 32 objects, unless the result exists. */
  async compose(name: string, sources: readonly string[]): Promise<void> {
    await ignoring(this.#send('objects.compose', `${this.#path(name)}/compose`, {
      method: 'POST', params: { ifGenerationMatch: 0 },
      data: {
        sourceObjects: sources.map((source) => ({ name: this.#prefix + source })),
        destination: { contentType: 'application/octet-stream' },
      },
    }), 'conditionNotMet');
  }

  /** Undefined if it does not exist. */
  async sizeOf(name: string): Promise<number | undefined> {
    const found = await ifFound(this.#send<{ size: string }>('objects.get', this.#path(name), {}));
    return found && Number(found.data.size);
  }

  async read(name: string, range?: { offset: number; length: number }): Promise<Buffer> {
    const { data } = await this.#send<ArrayBuffer>('objects.get', this.#path(name), {
      params: { alt: 'media' }, responseType: 'arraybuffer',
      headers: range ? { range: `bytes=${range.offset}-${range.offset + range.length - 1}` } : {},
    });
    return Buffer.from(data);
  }

  /** Names below `folder`. With `isShallow`, subfolders stand for their content. */
  async list(folder: string, isShallow = false): Promise<string[]> {
    const names: string[] = [];
    const params = { prefix: this.#prefix + folder, ...isShallow && { delimiter: '/' } };
    let pageToken: string | undefined;
    do {
      const { data } = await this.#send<{
        items?: { name: string }[]; prefixes?: string[]; nextPageToken?: string;
      }>('objects.list', this.#objects, { params: { ...params, ...pageToken && { pageToken } } });
      names.push(...data.prefixes ?? [], ...(data.items ?? []).map(({ name }) => name));
      pageToken = data.nextPageToken;
    } while (pageToken);
    return names.map((name) => name.slice(this.#prefix.length));
  }

  async delete(name: string): Promise<void> {
    await ifFound(this.#send('objects.delete', this.#path(name), { method: 'DELETE' }));
  }

  #path = (name: string): string => `${this.#objects}/${encodeURIComponent(this.#prefix + name)}`;

  #send<T>(operation: string, path: string, options: gaxios.GaxiosOptions):
  Promise<gaxios.GaxiosResponse<T>> {
    const { session, auth, urlOf } = this.#gcp;
    return session[options.method === undefined ? 'read' : 'change'](operation, (signal) =>
      auth.request<T>({
        ...options, url: `${urlOf('storage')}/${path}`, retry: false,
        // node-fetch crashes the process if a request with a body is aborted before it is sent.
        ...options.data === undefined ? { signal } : { timeout: requestMsMax },
      }));
  }
}
