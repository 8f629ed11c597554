/** `novacron group …`. */
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { CodedError } from '../../contracts/failures.ts';
import type { LedgerMemberView } from '../../contracts/ledger-group.ts';
import { readBackup, sha256Of } from '../../client/ledger/backup.ts';
import { novacron, scene } from './fake-world.ts';

const memberOf = (id: number, more: Partial<LedgerMemberView> = {}): LedgerMemberView => ({
  id, name: `ledger-${id}`, address: `198.18.0.${id}`, role: 'voter', decides: false, behind: 0,
  silentForMs: 0, ...more,
});
const group = { wanted: null, members: [
  memberOf(1, { decides: true }), memberOf(2, { behind: 7, silentForMs: 12_000 }),
  memberOf(3, { role: 'outside' })] };

it('shows who decides, who lags and who is silent', async () => {
  const { code, stdout, last } = await novacron(scene({ group }), 'group', 'status', '--json');
  expect(code).toBe(0);
  expect(last).toMatchObject({
    alone: false, members: [{ decides: true }, {}, { role: 'outside' }] });
  expect(stdout).not.toContain('alone;');
  const { stdout: text } = await novacron(scene({ group }), 'group', 'status');
  expect(text).toMatch(/ledger-2 .*voter, silent for 12.0 s, 7 entries behind/);
  expect((await novacron(scene(), 'group', 'status')).stdout).toContain('the ledger has a single member');
});

it('asks for members until they vote, and says whom it waits for', async () => {
  const on = scene({ group });
  const { code, stderr } = await novacron(on, 'group', 'members', '1,2,3');
  expect(code).toBe(0);
  expect(on.votersWanted).toEqual([[1, 2, 3], [1, 2, 3]]);
  expect(stderr).toContain('waits for ledger-3 (outside)');
});

it.each(['', '0', '1,,2', 'one', '1;2'])('refuses the members %j', async (numbers) => {
  const on = scene({ group });
  expect((await novacron(on, 'group', 'members', numbers)).code).toBe(2);
  expect(on.votersWanted).toEqual([]);
});

it('hands the lead over to who lags least, also while nobody decides', async () => {
  const on = scene({ group: { ...group, members: [...group.members, memberOf(4)] } });
  const { code, stdout, stderr } = await novacron(on, 'group', 'transfer');
  expect(code).toBe(0);
  expect(on.leadsWanted).toEqual([4, 4, 4]);
  expect(stderr).toBe('waits for ledger-4 (voter)\nno leader at the moment\n');
  expect(stdout).toMatch(/ledger-4 .*leader/);
});

it.each(['ledger-2', '2'])('takes a member as %s', async (to) => {
  const on = scene({ group });
  expect((await novacron(on, 'group', 'transfer', '--to', to)).code).toBe(0);
  expect(on.leadsWanted[0]).toBe(2);
});

it.each([['ledger-3', group], ['9', group], ['1', null]])(
  'refuses to hand over to %s', async (to, of) => {
    const on = scene({ group: of });
    expect((await novacron(on, 'group', 'transfer', '--to', to)).code).toBe(2);
    expect(on.leadsWanted).toEqual([]);
  });

it('says that a ledger is too old to hand over, or that the certificate may not', async () => {
  const told = async (leadFails: Error) =>
    (await novacron(scene({ group, leadFails }), 'group', 'transfer', '--json')).last;
  expect(await told(new CodedError('ownership/unreachable', 'not connected yet')))
    .toMatchObject({ exitCode: 3, failure: { code: 'ownership/outdated' } });
  expect(await told(new CodedError('ownership/role', 'for operators')))
    .toMatchObject({ exitCode: 7, failure: { code: 'ownership/role' } });
});

describe('a backup', () => {
  let dir: string;
  beforeEach(async () => { dir = await mkdtemp(join(tmpdir(), 'novacron-group-')); });
  afterEach(() => rm(dir, { recursive: true, force: true }));
  const bytes = Buffer.from('state');
  const backup = { bytes, manifest: { version: 1 as const, index: 57, takenAtMs: 1,
    file: `checkpoint-${'57'.padStart(16, '0')}.state`, sha256: sha256Of(bytes), mayLack: false } };

  it('is written into an empty folder, and into no other', async () => {
    const on = scene({ backup });
    const { code, last } = await novacron(on, 'group', 'backup', '--to', join(dir, 'b'), '--json');
    expect(code).toBe(0);
    expect(last).toMatchObject({ index: 57, dir: join(dir, 'b') });
    expect(await readBackup(join(dir, 'b'))).toEqual(backup);
    expect((await novacron(on, 'group', 'backup', '--to', dir)).code).toBe(2);
    const file = join(dir, 'b', 'manifest.json');
    expect(await novacron(on, 'group', 'backup', '--to', file)).toMatchObject({
      code: 2, stderr: expect.stringContaining(`${file} can't be used: EEXIST`) });
  });

  it('of a ledger that is too old is refused, with nothing in the folder', async () => {
    const on = scene({ backup: new CodedError('ownership/unreachable', 'it closed the connection') });
    const { last } = await novacron(on, 'group', 'backup', '--to', dir, '--json');
    expect(last).toMatchObject({ exitCode: 3, failure: { code: 'ownership/outdated' } });
    expect(await readdir(dir)).toEqual([]);
  });
});
