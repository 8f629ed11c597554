/** Has a service outside the cluster encrypt the cluster key: Vault's transit engine, or a hook. */
import type { IncomingMessage } from 'node:http';
import http from 'node:http';
import https from 'node:https';
import { userInfo } from 'node:os';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import { readJsonAnswer } from '../../../lib/bounded-read.ts';
import { readInputText } from '../../../lib/input-file.ts';
import { pipeThrough } from '../../../lib/pipe-through.ts';
import { isLoopbackHost } from '../../temporal/front-config.ts';

const vaultTimeoutMs = 30_000;
const vaultName = z.string().max(200)
  .regex(/^\w[\w.-]*(\/\w[\w.-]*)*$/, 'letters, digits, "_", "-", "." and "/"');

function isSafeUrl(text: string): boolean {
  const url = URL.parse(text);
  return url !== null && url.username + url.password === '' && (url.protocol === 'https:'
    || (url.protocol === 'http:' && isLoopbackHost(url.hostname.replace(/^\[|\]$/g, ''))));
}

const vault = z.strictObject({
  kind: z.literal('vault'),
  url: z.string().refine(isSafeUrl, 'https://HOST:PORT, or http on loopback'),
  mount: vaultName, key: vaultName, namespace: vaultName.optional(),
  /** Read at each use, so that Vault's agent can renew it. */
  tokenPath: z.string(), caPath: z.string().optional(),
});
const hook = z.strictObject({ kind: z.literal('hook'), programPath: z.string() });

export const keyWrapper = z.discriminatedUnion('kind', [vault, hook]);
export type KeyWrapper = z.infer<typeof keyWrapper>;

export const wrapperText = (wrapper: KeyWrapper): string => (wrapper.kind === 'hook'
  ? `the program ${wrapper.programPath}`
  : `the key ${wrapper.mount}/${wrapper.key} of Vault at ${wrapper.url}`);

const vaultAnswer = z.object({
  errors: z.array(z.string()).default([]),
  data: z.object({ ciphertext: z.string(), plaintext: z.string() }).partial().nullish(),
});

/** Not `fetch`, which can't be given an authority to trust. Redirects would leak the token. */
async function askVault(
  { url, mount, key, namespace, tokenPath, caPath }: z.infer<typeof vault>,
  action: 'encrypt' | 'decrypt', text: string,
): Promise<string> {
  const [given, wanted] = action === 'encrypt'
    ? ['plaintext', 'ciphertext'] as const : ['ciphertext', 'plaintext'] as const;
  const token = readInputText(tokenPath).trim();
  if (!/^[!-~]+$/.test(token)) throw new Error(`${tokenPath} must hold only the token`);
  const place = new URL(`${url.replace(/\/+$/, '')}/v1/${mount}/${action}/${key}`);
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    (place.protocol === 'https:' ? https : http).request(place, {
      method: 'POST', agent: false, signal: AbortSignal.timeout(vaultTimeoutMs),
      headers: { 'x-vault-token': token, 'content-type': 'application/json',
        ...namespace !== undefined && { 'x-vault-namespace': namespace } },
      ...caPath !== undefined && { ca: readInputText(caPath) },
    }, resolve).on('error', reject).end(JSON.stringify({ [given]: text }));
  });
  const body = await readJsonAnswer(response).catch((error: unknown) =>
    // A parser's message would quote the answer, which may hold the key.
    ({ errors: error instanceof SyntaxError ? [] : [String(error)] }));
  const answer = vaultAnswer.safeParse(body).data;
  const result = answer?.data?.[wanted];
  if (response.statusCode === 200 && result !== undefined) return result;
  throw new Error(`status ${response.statusCode} ${
    answer?.errors.join('; ').replace(/\s+/g, ' ').slice(0, 300) ?? ''}`.trim());
}

/** A hook that relied on a shell's variables would pass `wrap`, and fail in every hourly backup. */
const runHook = (
  { programPath }: z.infer<typeof hook>, action: 'wrap' | 'unwrap', input: Buffer,
): Promise<Buffer> => pipeThrough([programPath, action], input, {
  PATH: '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin', HOME: userInfo().homedir });

const failure = (wrapper: KeyWrapper, action: string) => (error: Error): never => {
  throw new CodedError('backup/key-service',
    `${wrapperText(wrapper)} did not ${action} the cluster key: ${error.message}`);
};

/** Failure: backup/key-service. */
export const unwrap = (wrapper: KeyWrapper, wrapped: string): Promise<Buffer> =>
  (wrapper.kind === 'vault'
    ? askVault(wrapper, 'decrypt', wrapped).then((text) => Buffer.from(text, 'base64'))
    : runHook(wrapper, 'unwrap', Buffer.from(wrapped, 'base64'))
  ).catch(failure(wrapper, 'unwrap'));

/** It unwraps the result too, because a key that does not come back is lost with every backup. */
export async function wrap(wrapper: KeyWrapper, secret: Buffer): Promise<string> {
  const fail = failure(wrapper, 'wrap');
  const wrapped = await (wrapper.kind === 'vault'
    ? askVault(wrapper, 'encrypt', secret.toString('base64'))
    : runHook(wrapper, 'wrap', secret).then((data) => data.toString('base64'))
  ).catch(fail);
  if (Buffer.from(wrapped, 'base64').includes(secret)) fail(new Error('it gave the key itself'));
  return (await unwrap(wrapper, wrapped)).equals(secret) ? wrapped
    : fail(new Error('unwrapping gave other bytes'));
}
