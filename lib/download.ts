/**
 * Opens a download. Node's `fetch` is not used: it ends the process with a failed assertion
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

/**
 * Follows redirects, and calls `checkHop` before each request. Reading the response throws if it
 * breaks off.
 */
export async function openDownload(
  first: URL, signal: AbortSignal, checkHop?: (url: URL) => void,
): Promise<IncomingMessage> {
  for (let [url, count] = [first, 0]; count <= redirectCountMax; count += 1) {
    checkHop?.(url);
    const response = await get(url, signal);
    const { statusCode = 0, headers: { location } } = response;
    if (statusCode < 300) return response;
    response.destroy();
    if (statusCode >= 400 || location === undefined) throw new Error(`HTTP status ${statusCode}`);
    url = new URL(location, url);
  }
  throw new Error('too many redirects');
}

/** Without the password and the query, which may hold a token. */
export const shownUrl = ({ origin, pathname }: URL): string => origin + pathname;

/** Why a download failed, without the secrets of any URL. */
export function downloadProblem(url: URL, error: unknown): string {
  // If every address of a host refuses, the error has only a code.
  const { message, code } = ((error as Error).cause ?? error) as NodeJS.ErrnoException;
  return `${shownUrl(url)}: ${message.replace(/https?:\S+/g, 'the URL') || code}`;
}
