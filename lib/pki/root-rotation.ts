/**
 * The steps of a rotation in an authority's directory. Each ends by replacing `ca.pem`, so a crash
 * leaves the step either done or not begun. The caller decides whether the holders are ready.
 */
import type { X509Certificate } from 'node:crypto';
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { removeFile, secretFileMode, writeFileAtomically } from '../atomic-file.ts';
import type { AuthorityState } from '../rpc/authority-wire.ts';
import {
  firstKeyName, keyNameOf, newAuthorityKey, readAuthorityKey, signWith,
} from './authority-key.ts';
import { createRoot, openAuthority } from './certificates.ts';
import { forgetHolders, readyHolders } from './holders.ts';
import { chainNameOf, isBetterChain, readChain, storeChain } from './parent-chain.ts';
import type { Pkcs11Token } from './pkcs11.ts';
import { signRevocationsAgain, withAuthorityLock } from './revocation.ts';
import {
  certificatesIn, newestOf, parseRoots, pemOf, readRetired, stageOf, storeRoots, type Roots,
} from './roots.ts';

/** Root runs the commands, and the endpoint's unprivileged user reads the key. */
const storeKey = async (dir: string, root: X509Certificate, data: string): Promise<void> =>
  writeFileAtomically(
    { path: join(dir, keyNameOf(root)), data, mode: secretFileMode, owner: await stat(dir) });

async function removeUnusedKeys(dir: string, roots: Roots): Promise<void> {
  const names = await readdir(dir);
  const used = roots.flatMap((root) =>
    [chainNameOf(root), names.includes(keyNameOf(root)) ? keyNameOf(root) : firstKeyName]);
  for (const name of names) {
    const isOurs = name === firstKeyName || /^ca-(key|chain)-[0-9a-f]{16}(\.pem)?$/.test(name);
    if (isOurs && !used.includes(name)) await removeFile(join(dir, name));
  }
}

/** Moves on to `roots`, unless the authority is there or further already. */
export const moveTo = (dir: string, roots: Roots, nowMs: number, { keyText, retired }: {
  readonly keyText?: string | undefined; readonly retired?: readonly X509Certificate[];
} = {}): Promise<void> => withAuthorityLock(dir, async () => {
  const { caPath, roots: own } = await openAuthority(dir);
  if (stageOf(roots) <= stageOf(own)) return;
  if (keyText !== undefined) await storeKey(dir, newestOf(roots), keyText);
  // A key that cannot sign must not come into use.
  await signWith(await readAuthorityKey(dir, roots[0]), roots[0].raw);
  await storeRoots(caPath, roots, retired);
  await signRevocationsAgain(dir, nowMs);
  await removeUnusedKeys(dir, roots);
});

/** Adds a new root, which signs nothing yet. It replaces one that was added before. */
export async function beginRotation({ dir, nowMs, token, subject }: {
  readonly dir: string; readonly nowMs: number; readonly token: Pkcs11Token | null;
  readonly subject?: string | undefined;
}): Promise<void> {
  const { roots } = await openAuthority(dir);
  const key = await newAuthorityKey(token);
  const root = await createRoot({
    key, nowMs, after: newestOf(roots),
    // Some clients find an issuer by its name alone.
    subject: subject ?? `CN=novacron authority ${new Date(nowMs).toISOString().slice(0, 19)}`,
  });
  await forgetHolders(dir);
  await moveTo(dir, [roots[0], root], nowMs, { keyText: key.text });
}

/** What an authority tells those of the other control machines. */
export async function stateOf(
  dir: string, nowMs: number, withKey: boolean,
): Promise<Omit<AuthorityState, 'version'>> {
  const { roots, caPem, caPath } = await openAuthority(dir);
  const newest = newestOf(roots);
  const key = await readAuthorityKey(dir, newest);
  return {
    caPem, retiredPem: pemOf(readRetired(caPath)), chainPem: pemOf(readChain(dir, newest)),
    ready: withKey ? [] : await readyHolders(dir, nowMs), keyText: withKey ? key.text : undefined,
    problem: await signWith(key, newest.raw).then(() => null, ({ message }: Error) => message),
  };
}

/** Takes over what another authority is ahead by. */
export async function adoptState(dir: string, other: AuthorityState, nowMs: number): Promise<void> {
  const roots = parseRoots(other.caPem, "another authority's roots");
  const [newest, chain] = [newestOf(roots), certificatesIn(other.chainPem)];
  await moveTo(dir, roots, nowMs,
    { keyText: other.keyText, retired: certificatesIn(other.retiredPem) });
  const ownPem = pemOf(readChain(dir, newest));
  if (isBetterChain(other.chainPem, ownPem)) await storeChain(dir, newest, chain);
}
