/** Downloads a catalogue or a list of checksums, which decide what a VM will run. */
import { CodedError } from '../../contracts/failures.ts';

const limits = { bytesMax: 256 << 10, waitMsMax: 30_000, redirectCountMax: 10 };

/** Without the query, which may hold a token. */
export const shownUrl = ({ origin, pathname }: URL): string => origin + pathname;

const isLoopback = ({ hostname }: URL): boolean =>
  /^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname);

/** Checks each step, because one redirect over plain HTTP could be led anywhere. */
async function follow(first: URL, signal: AbortSignal): Promise<Response> {
  for (let [url, count] = [first, 0]; count <= limits.redirectCountMax; count += 1) {
    const isLocal = url.protocol === 'http:' && [first, url].every(isLoopback);
    if (url.protocol !== 'https:' && !isLocal) {
      throw new Error(`${count === 0 ? 'it' : 'its redirect'} is not https, so its checksums could `
        + 'be forged; use https, or a catalogue in a folder with the checksums written out');
    }
    const response = await fetch(url, { signal, redirect: 'manual' });
    if (response.ok) return response;
    await response.body?.cancel();
    const location = response.headers.get('location');
    if (location === null) throw new Error(`HTTP status ${response.status}`);
    url = new URL(location, url);
  }
  throw new Error('too many redirects');
}

/** Failure: input/invalid. */
export async function fetchTrustedText(url: URL): Promise<string> {
  try {
    const { body } = await follow(url, AbortSignal.timeout(limits.waitMsMax));
    const chunks: Uint8Array[] = [];
    let bytes = 0;
    for await (const chunk of (body ?? []) as AsyncIterable<Uint8Array>) {
      bytes += chunk.length;
      if (bytes > limits.bytesMax) throw new Error(`larger than ${limits.bytesMax} bytes`);
      chunks.push(chunk);
    }
    const text = new TextDecoder('utf-8', { fatal: true }).decode(Buffer.concat(chunks));
    if (/^\s*<[!h]/i.test(text)) throw new Error('this is a web page; use the URL of the raw file');
    return text;
  } catch (error) {
    const { message, code } = ((error as Error).cause ?? error) as NodeJS.ErrnoException;
    throw new CodedError('input/invalid',
      `${shownUrl(url)}: ${message.replace(/https?:\S+/g, 'the URL') || code}`);
  }
}
