/** Who gets the key of an encrypted VM from a real ledger, and what a project demands. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { writeRecord } from '../../client/ledger/records.ts';
import { projectEntry } from '../../contracts/api/project.ts';
import { CodedError } from '../../contracts/failures.ts';
import { vmName, type HostName, type Identity } from '../../contracts/identity.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import type { Ledger, LedgerEvent } from '../../contracts/ownership.ts';
import { LostKeys } from '../../runners/host/health/lost-keys.ts';
import { vaultPaths } from '../../runners/hypervisor/encryption/vault.ts';
import { deriveVmKey } from '../../runners/ledger/records/vm-keys.ts';
import {
  asHost, control, facts, hostA, hostB, hostKey, moveId, must, servedLedger, spec, vm,
} from '../support/ledger-fixtures.ts';

const operator: Identity = { role: 'operator', name: 'ada' };
const other = vmName('other');
const locked = { code: 'vm/locked' };

async function site() {
  const served = await servedLedger([control, operator, asHost(hostA), asHost(hostB)]);
  onTestFinished(() => served.close());
  const as = (identity: Identity) => served.as(identity) as Ledger & LedgerKeeping;
  for (const host of [hostA, hostB]) {
    await must(as(asHost(host)).propose(
      [{ kind: 'join-host', publicKeyPem: hostKey(host).publicKeyPem, facts: facts(host) }]));
  }
  return { as, propose: (event: LedgerEvent) => must(as(control).propose([event])),
    keyOn: (host: HostName, of = vm, id?: string) => as(asHost(host)).readVmKey(of, id) };
}

it("gives a VM's key to its owner and to the target of an open migration, and to nobody else", async () => {
  const { as, propose, keyOn } = await site();
  await expect(keyOn(hostA)).rejects.toMatchObject(locked);
  for (const name of [vm, other]) {
    await propose({ kind: 'create', vm: name, host: hostA, spec: spec({ name, encrypted: true }) });
  }
  // Both ask before the ledger has its secret.
  const [key, otherKey] = await Promise.all([keyOn(hostA), keyOn(hostA, other)]);
  expect(key.key).toMatch(/^[0-9a-f]{64}$/);
  expect(otherKey.key).not.toBe(key.key);
  expect([await keyOn(hostA), await keyOn(hostA, other)]).toEqual([key, otherKey]);
  await expect(keyOn(hostB)).rejects.toMatchObject(locked);
  for (const identity of [control, operator, asHost(hostA)]) {
    await expect(as(identity).readRecords({ of: 'vm-key-root' })).rejects.toMatchObject({ code: 'ownership/role' });
  }
  await expect(as(operator).readVmKey(vm)).rejects.toMatchObject({ code: 'ownership/role' });

  const move = { vm, epoch: 1, migration: moveId('one') };
  await propose({ kind: 'prepare', ...move, target: hostB, postCopyAllowed: false, commitDelegated: true, offline: true });
  expect(await keyOn(hostB)).toEqual(key);
  await expect(keyOn(hostB, other)).rejects.toMatchObject(locked);
  await propose({ kind: 'abort', ...move, reason: 'a test' });
  await expect(keyOn(hostB)).rejects.toMatchObject(locked);

  // A host that may read the VM's points does not get the key of its files.
  await writeRecord(as(control), { of: 'key-grant', name: 'one', ifVersion: 0,
    value: { host: hostB, vm, purpose: 'search', untilMs: Date.now() + 60_000 } });
  await expect(keyOn(hostB, vm, key.id)).rejects.toMatchObject(locked);
});

it('gives a later VM of the same name another key, and a former host only that of its files', async () => {
  const { as, propose, keyOn } = await site();
  await propose({ kind: 'create', vm, host: hostA, spec: spec({ encrypted: true }) });
  const first = await keyOn(hostA);
  await propose({ kind: 'desire', vm, epoch: 1, desired: 'stopped' });
  await propose({ kind: 'delete', vm, epoch: 1 });
  await propose({ kind: 'create', vm, host: hostB, spec: spec({ encrypted: true }) });
  const second = await keyOn(hostB);
  expect(second.key).not.toBe(first.key);
  await expect(keyOn(hostA, vm, first.id)).rejects.toMatchObject(locked);
  await writeRecord(as(control), { of: 'key-grant', name: 'one', ifVersion: 0,
    value: { host: hostA, vm, purpose: 'salvage', untilMs: Date.now() + 60_000 } });
  expect(await keyOn(hostA, vm, first.id)).toEqual(first);
  for (const id of [undefined, '', second.id.replace(/-.*/, '-0')]) {
    await expect(keyOn(hostA, vm, id)).rejects.toMatchObject(locked);
  }
});

it('derives the keys that stored disks need', () => {
  expect(deriveVmKey(Buffer.alloc(32), other, 1767225600000)).toEqual({
    key: '4e6800c1ea848f2aa411c8042a9562024b2431ded2cfa19f749aebac9e2b01e7', id: '1767225600000-49974b663129d9e5eb094f83eb1cd69b' });
});

it('lets a failed conversion be taken back in a project that demands encryption', async () => {
  const { as, propose } = await site();
  const plain = spec({ project: 'shop', nics: [], disks: [] });
  const setProject = (fields: object) => must(as(operator).propose([{ kind: 'set-project', project: projectEntry.parse({ name: 'shop', ...fields }) }]));
  await setProject({});
  await propose({ kind: 'create', vm, host: hostA, spec: plain });
  await propose({ kind: 'desire', vm, epoch: 1, desired: 'stopped' });
  await setProject({ encrypted: true });
  const encrypted = { ...plain, encrypted: true } as const;
  const verdicts = [];
  for (const [index, next] of [encrypted, plain, encrypted, { ...encrypted, vcpuCount: 3 }, plain].entries()) {
    verdicts.push(...await as(control).propose([{ kind: 'edit-spec', vm, epoch: 1, specVersion: index + 1, spec: next }]));
  }
  expect(verdicts.map(({ accepted }) => accepted)).toEqual([true, true, true, true, false]);
});

it('refuses a new VM that is not encrypted in a project that demands it', async () => {
  const { as, propose } = await site();
  const base = spec({ project: 'shop', nics: [] });
  await must(as(operator).propose(
    [{ kind: 'set-project', project: projectEntry.parse({ name: 'shop', encrypted: true }) }]));
  expect(await as(control).propose([{ kind: 'create', vm, host: hostA, spec: base }])).toMatchObject(
    [{ accepted: false, code: 'project/refused', reason: expect.stringContaining('encrypted: true') }]);
  await propose({ kind: 'create', vm, host: hostA, spec: { ...base, encrypted: true } });
});

it('has a host name the VM whose key a rebuilt ledger lacks, but not one that is only refused', async () => {
  const [first, rebuilt] = [await site(), await site()];
  for (const { propose } of [first, rebuilt]) await propose({ kind: 'create', vm, host: hostA, spec: spec({ encrypted: true }) });
  const paths = vaultPaths(mkdtempSync(join(tmpdir(), 'novacron-keys-')));
  onTestFinished(() => rmSync(paths.directory, { recursive: true }));
  mkdirSync(paths.vault);
  writeFileSync(paths.key, '');
  writeFileSync(paths.keyId, (await first.keyOn(hostA)).id);
  const keys = { fetch: first.keyOn.bind(null, hostA) };
  const lost = new LostKeys({ names: async () => [vm, other], paths: () => paths, keys } as never);
  const problemsAt = (hour: number) => lost.update(hour * 3_600_000).then(() => lost.problems.join());
  expect(await problemsAt(0)).toBe('');
  keys.fetch = rebuilt.keyOn.bind(null, hostA);
  expect(await problemsAt(1)).toMatch(new RegExp(`migrate the VM live.*: ${vm}$`));
  keys.fetch = () => Promise.reject(new Error('the ledger is down'));
  rmSync(paths.key);
  expect(await problemsAt(2)).toContain('restore a ledger');
  keys.fetch = first.keyOn.bind(null, hostA);
  expect(await problemsAt(3)).toBe('');
  const refuse = vi.spyOn(keys, 'fetch').mockRejectedValue(new CodedError('vm/locked', 'not yours'));
  expect([await problemsAt(4), await problemsAt(4.01)]).toEqual(['', '']);
  expect(refuse.mock.calls.map(([name]: unknown[]) => name)).toEqual([vm, other]);
});
