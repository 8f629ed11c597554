/** What a process does with lists of revoked certificates that are handed on to it. */
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { CodedError } from '../../contracts/failures.ts';
import { createAuthority, issueCertificate } from '../../lib/pki/certificates.ts';
import { followRevocations } from './revocation-feed.ts';
import { createRevocationList, openRevocationList, packRevocations,
  revokeCertificates } from '../../lib/pki/revocation.ts';

const nowMs = 1_800_000_000_000;
let dir: string;
/** The process's own folder and list; the authority is elsewhere. */
let own: string;
let path: string;
let caPath: string;
beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'novacron-revocations-'));
  own = join(dir, 'own');
  path = join(own, 'revoked.json');
  ({ caPath } = await createAuthority({ dir, nowMs }));
  await mkdir(own);
  await writeFile(path, await readFile(await createRevocationList({ dir, nowMs })));
});
afterEach(() => rm(dir, { recursive: true, force: true }));

/** A certificate that is revoked at once: its serial, and the list as it is handed on. */
async function revokeOne(name: string): Promise<{ serial: string; packed: string }> {
  const { serial } = await issueCertificate({
    dir, identity: { role: 'host', name }, addresses: [], nowMs });
  await revokeCertificates({ dir, of: { serial }, reason: 'stolen', nowMs });
  return { serial, packed: packRevocations(await readFile(join(dir, 'revoked.json'), 'utf8')) };
}

test('of lists that come in any order the newest stays, in memory and in the file', async () => {
  // Made in the same millisecond: they are in order all the same.
  const lists = [await revokeOne('h1'), await revokeOne('h2'), await revokeOne('h3')];
  const list = openRevocationList({ path, caPath });
  const [first, second, third] = lists.map(({ packed }) => list.take(packed));
  expect(await Promise.all([third, second, first])).toEqual([true, true, true]);
  expect(await list.take(lists[0]?.packed ?? '')).toBe(false);
  const again = openRevocationList({ path, caPath });
  for (const { serial } of lists) {
    expect([list.isRevoked(serial), again.isRevoked(serial)]).toEqual([true, true]);
  }
});

test('certificates that have expired long ago leave the list', async () => {
  const { serial } = await revokeOne('h1');
  const later = nowMs + 200 * 86_400_000;
  const { serial: newer } = await issueCertificate({
    dir, identity: { role: 'host', name: 'h2' }, addresses: [], nowMs: later });
  await revokeCertificates({ dir, of: { serial: newer }, reason: 'stolen', nowMs: later });
  const list = openRevocationList({ path: join(dir, 'revoked.json'), caPath });
  expect([list.isRevoked(serial), list.isRevoked(newer)]).toEqual([false, true]);
});

test('a list that can not be written is obeyed until the process ends', async () => {
  const { serial, packed } = await revokeOne('h1');
  const list = openRevocationList({ path, caPath });
  await rm(own, { recursive: true });
  await writeFile(own, 'no folder any more');
  await expect(list.take(packed)).rejects.toMatchObject({ code: 'host/files' });
  expect(list.isRevoked(serial)).toBe(true);
});

test('an older ledger, and one that sends garbage, are told of once; then a list counts', async () => {
  const { serial, packed } = await revokeOne('h1');
  const list = openRevocationList({ path, caPath });
  const warnings: string[] = [];
  const answers = ['outdated', 'outdated', 'garbage', 'garbage', 'away', packed];
  const stop = followRevocations({
    revoked: list, everyMs: 5,
    log: { info: () => undefined, warn: (_, message) => void warnings.push(message) },
    ledger: { newerRevocations: async () => {
      const answer = answers.length > 1 ? answers.shift() : answers[0];
      if (answer === 'outdated') throw new CodedError('ownership/outdated', 'newer-revocations');
      if (answer === 'away') throw new CodedError('ownership/unreachable', 'no answer');
      return answer ?? null;
    } },
  });
  await expect.poll(() => list.isRevoked(serial)).toBe(true);
  stop();
  expect(warnings).toHaveLength(2);
});
