/** A P-256 key in a PKCS#11 token, used through OpenSC's `pkcs11-tool`. */
import { createPublicKey, hash, randomBytes, type KeyObject } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { pipeThrough } from '../pipe-through.ts';

export const pkcs11Key = z.object({
  modulePath: z.string(), token: z.string(), pinPath: z.string(),
  id: z.string().regex(/^[0-9a-f]+$/),
});
export type Pkcs11Key = z.infer<typeof pkcs11Key>;
export type Pkcs11Token = Omit<Pkcs11Key, 'id'>;

const pinVariable = 'NOVACRON_PKCS11_PIN';
/** A token locks itself after a few wrong PINs, and renewals would try again and again. */
const refusedPins = new Set<string>();

async function runTool(
  { modulePath, token, pinPath, id }: Pkcs11Key, args: readonly string[],
  input: Uint8Array = Buffer.alloc(0),
): Promise<Buffer> {
  const failure = (why: string) =>
    new CodedError('certificate/key', `the PKCS#11 token ${token}: ${why}`);
  const pin = (await readFile(pinPath, 'utf8').catch(({ code }: NodeJS.ErrnoException) => {
    throw failure(`its PIN in ${pinPath} cannot be read (${code})`);
  })).replace(/\r?\n$/, '');
  const attempt = hash('sha256', JSON.stringify([modulePath, token, pin]));
  const wrongPin = failure(`${pinPath} does not hold its PIN`);
  if (pin === '' || refusedPins.has(attempt)) throw wrongPin;
  return pipeThrough(['pkcs11-tool', '--module', modulePath, '--token-label', token, '--login',
    '--pin', `env:${pinVariable}`, '--id', id, ...args], input,
  { ...process.env, [pinVariable]: pin },
  ).catch(({ message }: Error) => {
    if (!message.includes('CKR_PIN_INCORRECT')) throw failure(message);
    refusedPins.add(attempt);
    throw wrongPin;
  });
}

/** The token generates the key, and never gives it out. Failure: certificate/key. */
export async function generateInToken(
  token: Pkcs11Token,
): Promise<{ readonly key: Pkcs11Key; readonly publicKey: KeyObject }> {
  const key = { ...token, id: randomBytes(8).toString('hex') };
  await runTool(key, ['--keypairgen', '--key-type', 'EC:prime256v1', '--usage-sign',
    '--label', `novacron-${key.id}`]);
  const spki = await runTool(key, ['--read-object', '--type', 'pubkey']);
  return { key, publicKey: createPublicKey({ key: spki, format: 'der', type: 'spki' }) };
}

/** Hashes here, because many tokens lack the mechanism that does. Failure: certificate/key. */
export const signInToken = (key: Pkcs11Key, data: Uint8Array, isDer: boolean): Promise<Buffer> =>
  runTool(key, ['--sign', '--mechanism', 'ECDSA', '--signature-format', isDer ? 'openssl' : 'rs'],
    hash('sha256', data, 'buffer'));
