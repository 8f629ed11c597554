/** `novacron owner`: what it says of the ledger's proof, and of a ledger that has none. */
import { expect, it } from 'vitest';
import { CodedError } from '../../contracts/failures.ts';
import type { LedgerMemberView, OwnerProof } from '../../contracts/ledger-group.ts';
import { entryOf, novacron, scene } from './fake-world.ts';

const memberOf = (id: number, more: Partial<LedgerMemberView> = {}): LedgerMemberView => ({
  id, name: `ledger-${id}`, address: `198.18.0.${id}`, role: 'voter', decides: false, behind: 0,
  silentForMs: 0, ...more,
});
const proofOf = (more: Partial<OwnerProof> = {}): OwnerProof => ({
  version: 1, entry: entryOf(), digest: 'ab12', index: 57, line: 41,
  tenure: { line: 38, atMs: 1_000_000 }, lease: null, group: null, ...more,
});

it('says who owns it since when, and that a ledger that is alone has nobody to confirm it', async () => {
  const { code, stdout } = await novacron(scene({ proof: proofOf() }), 'owner', 'db');
  expect(code).toBe(0);
  expect(stdout).toContain('db is owned by h1, epoch 3 since 1970-01-01T00:16:40.000Z (line 38)');
  expect(stdout).toContain('lease: none');
  expect(stdout).toContain('line 41 of 57, SHA-256 ab12');
  expect(stdout).toContain('the ledger has a single member');
  expect(stdout).not.toContain('majority');
});

it('names the members that have the decision, not those that lag or have no vote', async () => {
  const group = { term: 7, index: 112, members: [memberOf(1, { decides: true }),
    memberOf(2, { behind: 3 }), memberOf(3), memberOf(4, { role: 'learner' })] };
  const on = scene({ proof: proofOf({ group, lease: { ageMs: 14_000, outAfterMs: 13_120 } }) });
  const { last } = await novacron(on, 'owner', 'db', '--json');
  expect(last).toMatchObject({ owner: 'h1', epoch: 3, sinceMs: 1_000_000, hasStarted: true,
    lease: { isOut: true }, entry: { vm: 'db' },
    proof: { line: 41, tenureLine: 38, digest: 'ab12',
      group: { term: 7, confirmedBy: ['ledger-1', 'ledger-3'], voterCount: 3 } } });
  const { stdout } = await novacron(on, 'owner', 'db');
  expect(stdout).toContain('ledger-1 leads, term 7, index 112');
  expect(stdout).toContain('on the disks of ledger-1, ledger-3: 2 of 3 voters');
  expect(stdout).toContain('lease: expired, not renewed for 14.0 s');
});

it('shows what the sites have signed of a VM that they know', async () => {
  const entry = { vm: 'a/db', epoch: 3, owner: 'a', phase: 'owned', recovery: ['b'] };
  const outcome = { sequence: 412, request: { client: 1, number: 7, operation: '' },
    result: JSON.stringify({ accepted: true, reason: null, entry }),
    signatures: [{ member: 0, signature: 'x' }, { member: 2, signature: 'y' }] };
  const of = async (more: Partial<OwnerProof>) => (await novacron(scene({ proof: proofOf(more) }), 'owner', 'db')).stdout;
  expect(await of({ outcome })).toContain(
    'a/db is at site a, site epoch 3, as of event 412 of the group; 2 sites have signed this');
  expect(await of({ outcome: null })).toContain('the other sites gave no answer in time');
  expect(await of({})).not.toContain('site');
  const { last } = await novacron(scene({ proof: proofOf({ outcome }) }), 'owner', 'db', '--json');
  expect(last).toMatchObject({ proof: { outcome } });
});

it('invents nothing where the ledger does not know', async () => {
  const proof = proofOf({ line: null, tenure: null });
  const { stdout } = await novacron(scene({ proof }), 'owner', 'db');
  expect(stdout).toContain('db is owned by h1, epoch 3\n');
  expect(stdout).toContain('line unknown');
});

it.each([
  [new CodedError('ownership/unreachable', 'it closed the connection'), 'ownership/outdated', 3],
  [new CodedError('ownership/outdated', 'prove-owner'), 'ownership/outdated', 3],
  [new CodedError('ownership/role', 'for operators'), 'ownership/role', 7],
  [null, 'vm/unknown', 3],
])('tells %s as %s', async (proof, failure, exitCode) => {
  const { code, last } = await novacron(scene({ proof }), 'owner', 'db', '--json');
  expect(code).toBe(exitCode);
  expect(last).toMatchObject({ failure: { code: failure } });
});
