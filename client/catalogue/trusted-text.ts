/** Downloads a catalogue or a list of checksums, which decide what a VM will run. */
import { CodedError } from '../../contracts/failures.ts';
import { downloadProblem, openDownload } from '../../lib/download.ts';

const limits = { bytesMax: 256 << 10, waitMsMax: 30_000 };

const isLoopback = ({ hostname }: URL): boolean =>
  /^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname);

/** One redirect over plain HTTP could be led anywhere. */
function requireHttps(first: URL, hop: URL): void {
  const isLocal = hop.protocol === 'http:' && [first, hop].every(isLoopback);
  if (hop.protocol === 'https:' || isLocal) return;
  throw new Error(`${hop === first ? 'it' : 'its redirect'} is not https, so its checksums could `
    + 'be forged; use https, or a catalogue in a folder with the checksums written out');
}

/** Failure: input/invalid. */
export async function fetchTrustedText(url: URL): Promise<string> {
  const deadline = AbortSignal.timeout(limits.waitMsMax);
  try {
    const body = await openDownload(url, deadline, (hop) => requireHttps(url, hop));
    const chunks: Buffer[] = [];
    let bytes = 0;
    for await (const chunk of body as AsyncIterable<Buffer>) {
      bytes += chunk.length;
      if (bytes > limits.bytesMax) throw new Error(`larger than ${limits.bytesMax} bytes`);
      chunks.push(chunk);
    }
    const text = new TextDecoder('utf-8', { fatal: true }).decode(Buffer.concat(chunks));
    if (/^\s*<[!h]/i.test(text)) throw new Error('this is a web page; use the URL of the raw file');
    return text;
  } catch (error) {
    throw new CodedError('input/invalid', downloadProblem(url, deadline.reason ?? error));
  }
}
