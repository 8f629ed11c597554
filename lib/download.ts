/**
 * Opens a large download. Node's `fetch` is not used: it ends the process with a failed assertion
 * if the server closes the connection while a slow reader holds the body back.
 */
import http, { type IncomingMessage } from 'node:http';
import https from 'node:https';

const redirectCountMax = 20;
const idleMsMax = 300_000;
const headers = { 'accept': '*/*', 'accept-encoding': 'identity', 'user-agent': 'novacron' };

const get = (url: URL, signal: AbortSignal) => new Promise<IncomingMessage>((resolve, reject) => {
  const request = (url.protocol === 'https:' ? https : http)
    .get(url, { signal, headers, timeout: idleMsMax }, resolve);
  request.on('error', reject).on('timeout', () => request.destroy(new Error('no answer')));
});

/** Follows redirects. Reading the response throws if it breaks off. */
export async function openDownload(first: URL, signal: AbortSignal): Promise<IncomingMessage> {
  for (let [url, count] = [first, 0]; count <= redirectCountMax; count += 1) {
    const response = await get(url, signal);
    const { statusCode = 0, headers: { location } } = response;
    if (statusCode < 300) return response;
    response.destroy();
    if (statusCode >= 400 || location === undefined) throw new Error(`HTTP status ${statusCode}`);
    url = new URL(location, url);
  }
  throw new Error('too many redirects');
}
