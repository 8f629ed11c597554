/** `novacron site check`: what `novacron owner --json` printed, looked at with the sites' keys alone. */
import { generateKeyPairSync } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { SiteOutcome } from '../../contracts/sites/ownership.ts';
import { ed25519Signatures } from '../../runners/group/pbft/ed25519-signatures.ts';
import { requestDigest } from '../../runners/group/pbft/messages.ts';
import { outcomeText } from '../../runners/group/pbft/outcomes.ts';
import { novacron, scene } from './fake-world.ts';

const names = ['a', 'b', 'c', 'd'];
const keys = names.map(() => generateKeyPairSync('ed25519'));
const signaturesOf = (member: number) => ed25519Signatures({
  group: 'europe', members: keys.map(({ publicKey }) => publicKey), privateKey: keys[member]!.privateKey });
let dir: string;
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), 'novacron-site-check-'));
  for (const [member, { publicKey }] of keys.entries()) {
    await writeFile(join(dir, `${names[member]}.pem`), publicKey.export({ type: 'spki', format: 'pem' }));
  }
  await writeFile(join(dir, 'sites.json'), JSON.stringify({ sites: {
    group: 'europe', members: names.map((name) => ({ name, publicKeyPath: `${name}.pem` })) } }));
});
afterAll(() => rm(dir, { recursive: true, force: true }));

/** Site b says who has a VM, and these sites sign it. */
function answer(signers: readonly number[]): SiteOutcome {
  const request = { client: 1, number: 7, operation: '{"kind":"read","vm":"a/web"}' };
  const entry = { vm: 'a/web', epoch: 3, owner: 'b', phase: 'owned', recovery: ['a'] };
  const said = { sequence: 412, result: JSON.stringify({ accepted: true, reason: null, entry }) };
  const digest = requestDigest(request, signaturesOf(0));
  return { ...said, request, signatures: signers.map((member) => ({
    member, signature: signaturesOf(member).sign(outcomeText({ ...said, digest })) })) };
}

const check = (outcome: SiteOutcome) => novacron(scene({
  runsPrograms: true, files: { '/owner.json': JSON.stringify({ version: 1, ok: true, proof: { outcome } }) },
}), 'site', 'check', 'owner.json', '--sites', join(dir, 'sites.json'));

test('an answer that the sites have signed is proven, and a changed one is not', async () => {
  const proven = answer([0, 2]);
  expect(await check(proven)).toMatchObject({ code: 0, stdout: 'proven: a/web is at site b, site epoch 3, '
    + 'as of event 412 of the group; 2 sites have signed this\n' });
  const changed = { ...proven, result: proven.result.replace('"owner":"b"', '"owner":"c"') };
  expect(await check(changed)).toMatchObject({ code: 3, stdout: expect.stringMatching(/^not proven/) as string });
});
