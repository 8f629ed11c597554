import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { describeWith, missingPrograms, missingRoot } from '../../test/support/lab-needs.ts';
import { checkDigest } from './checksum.mjs';
import { fromCondaForge } from './conda.mjs';
import { installLocked } from './node-packages.mjs';
import { endChildren, runProgram } from './process.mjs';
import { checkKernel, isAtLeast, parseVersion } from './requirements.mjs';
import { Stamps, digestOf, takeLock } from './stamps.mjs';
import { stepsFor } from './steps.mjs';
import { installSystemPackages, systemPackages } from './system-packages.mjs';

let folder = '';
beforeAll(() => { folder = mkdtempSync(join(tmpdir(), 'novacron-bootstrap-')); });
afterAll(() => { rmSync(folder, { recursive: true, force: true }); });

describe('requirements', () => {
  it('compares versions part by part', () => {
    expect(isAtLeast(parseVersion('go version go1.26.8 linux'), [1, 26, 0])).toBe(true);
    expect(isAtLeast(parseVersion('cargo 1.9.0'), [1, 95, 0])).toBe(false);
    expect(isAtLeast(parseVersion('v20.0.0'), [20, 0, 0])).toBe(true);
  });

  it('refuse a kernel without PAGEMAP_SCAN and say which to take', () => {
    expect(() => checkKernel('6.1.0-56-amd64')).toThrow(/6\.7 or newer.*Debian 13/s);
    expect(checkKernel('6.1.0', 'linux', { needsTracking: false })).toMatch(/stream engine/);
    expect(checkKernel('6.8.0-31-generic')).toBe('6.8.0-31-generic');
    expect(() => checkKernel('24.1.0', 'darwin')).toThrow(/Linux on x86-64/);
  });

  it('ask for the packages of the tests only for tests', () => {
    expect(systemPackages('demo')).not.toContain('postgresql');
    // The outside client and the address check of preflight run its ping and arping.
    expect(systemPackages('demo')).toContain('busybox');
    expect(systemPackages('test')).toContain('postgresql');
    expect(systemPackages('cluster')).toContain('postgresql');
    expect(systemPackages('cluster')).not.toContain('maven');
    expect(systemPackages('models')).toContain('default-jre-headless');
  });
});

it('runs one micromamba at a time', async () => {
  const bin = join(folder, 'conda-bin');
  mkdirSync(bin);
  writeFileSync(join(bin, 'micromamba'),
    `#!/bin/sh\nmkdir ${bin}/busy && sleep 0.2 && rmdir ${bin}/busy && echo "$4 $8"\n`, { mode: 0o755 });
  const env = { PATH: `${bin}:${process.env['PATH']}` };
  const install = (name: string) => fromCondaForge(name, [`${name}=1`], { cache: folder, env });
  expect(await Promise.all(['a', 'b', 'c'].map(install))).toEqual(['a a=1\n', 'b b=1\n', 'c c=1\n']);
});

describe('a file from elsewhere', () => {
  it('is taken only with its digest', () => {
    const path = join(folder, 'jar');
    writeFileSync(path, 'abc');
    const right = 'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad';
    checkDigest(path, right);
    writeFileSync(path, 'abd');
    expect(() => checkDigest(path, right)).toThrow(/wrong checksum/);
    expect(existsSync(path)).toBe(false);
  });
});

describe('stamps', () => {
  it('change with content, names and words, and not with build output', () => {
    mkdirSync(join(folder, 'in/target'), { recursive: true });
    writeFileSync(join(folder, 'in/a'), '1');
    const before = digestOf({ root: folder, paths: ['in'], words: ['w'] });
    writeFileSync(join(folder, 'in/target/x'), 'output');
    expect(digestOf({ root: folder, paths: ['in'], words: ['w'] })).toBe(before);
    expect(digestOf({ root: folder, paths: ['in'], words: ['v'] })).not.toBe(before);
    writeFileSync(join(folder, 'in/a'), '2');
    expect(digestOf({ root: folder, paths: ['in'], words: ['w'] })).not.toBe(before);
  });

  it('hold only what was set', () => {
    const stamps = new Stamps(join(folder, 'stamps'));
    expect(stamps.holds('step', 'd1')).toBe(false);
    stamps.set('step', 'd1');
    expect(stamps.holds('step', 'd1')).toBe(true);
    expect(stamps.holds('step', 'd2')).toBe(false);
    stamps.clear('step');
    expect(stamps.holds('step', 'd1')).toBe(false);
  });
});

describe('the lock', () => {
  it('lets a second run wait for the first', async () => {
    const path = join(folder, 'lock');
    const release = await takeLock(path, () => undefined);
    const order: string[] = [];
    const second = takeLock(path, () => order.push('told')).then((free) => {
      order.push('second');
      free();
    });
    await new Promise((wake) => { setTimeout(wake, 100); });
    order.push('first ends');
    release();
    await second;
    expect(order).toEqual(['told', 'first ends', 'second']);
  });

  it('is taken over from a run that died', async () => {
    const path = join(folder, 'stale');
    writeFileSync(path, JSON.stringify({ pid: process.pid, start: 'another process' }));
    const release = await takeLock(path, () => { throw new Error('it waited'); });
    release();
  });
});

describe('programs', () => {
  it('explain a full disk and a missing network in one sentence', async () => {
    await expect(runProgram('sh', ['-c', 'echo "write: No space left on device" >&2; exit 1']))
      .rejects.toThrow(/the disk is full/);
    await expect(runProgram('sh', ['-c', 'echo "getaddrinfo EAI_AGAIN host" >&2; exit 1']))
      .rejects.toThrow(/not reached: check the network/);
    await expect(runProgram('no-such-program', [])).rejects.toThrow(/could not be started/);
  });
});

it.each([
  [['migrate'], []],
  [['migrate', '--engines', 'direct,libvirt-tls'], ['libvirt']],
  [['libvirt-backup'], ['Debian 13 machine', 'Debian 13 with libvirt']],
  [['guest', '--kvm'], ['Debian 13 machine']],
])('installs for the benchmark %j only what it needs', (args, expected) => {
  const names = stepsFor({ purpose: 'bench', args }).map(({ name }) => name);
  expect(names.filter((name) => /libvirt|machine/.test(name))).toEqual(expected);
});

it.each([
  [[], ['Debian 13 kernel', 'Debian guest']],
  [['machines-'], ['Debian 13 kernel']],
  [['web', 'libvirt-debian'], ['Debian guest']],
  [['web'], []],
])('fetches for the long tests %j what they cannot fetch without a route', (args, expected) => {
  const names = stepsFor({ purpose: 'long', args }).map(({ name }) => name);
  expect(names.filter((name) => /^Debian (13 kernel|guest)$/.test(name))).toEqual(expected);
});

it.each([
  ['bench', ['cloud-types'], 'store moto'],
  ['faults', ['recovery'], 'store seaweedfs'],
  ['histories', [], 'zstd binding'],
  ['long', ['test/long/isolated/console/libvirt.test.ts'], 'Debian 13 with libvirt'],
  ['long', ['test/long/release-upgrade.test.ts'], 'programs of release 0.1.0'],
])('sets up %s %j with the step %s, after its prerequisites', (purpose, args, name) => {
  const steps = stepsFor({ purpose, args });
  const names = steps.map((step) => step.name);
  expect(names).toContain(name);
  expect(names.slice(0, names.indexOf(name))).toEqual(expect.arrayContaining(steps[names.indexOf(name)]!.after));
});

it('installs npm packages whole after an interrupted installation', async () => {
  const root = join(folder, 'project');
  for (const name of ['package', 'bin']) mkdirSync(join(root, name), { recursive: true });
  writeFileSync(join(root, 'package/package.json'), '{"name":"part","version":"1.0.0"}');
  writeFileSync(join(root, 'package/index.js'), '');
  writeFileSync(join(root, 'package.json'), '{"dependencies":{"part":"file:part.tgz"}}');
  writeFileSync(join(root, '.npmrc'), `offline=true\naudit=false\nupdate-notifier=false\ncache=${root}/cache\n`);
  await runProgram('sh', ['-ec', 'tar -czf part.tgz package; npm install --prefix=. --no-global'], { cwd: root });
  const code = join(root, 'node_modules/part/index.js');

  // Like npm, it carries on after SIGTERM.
  writeFileSync(join(root, 'bin/npm'), `#!/bin/sh\ntrap '' TERM\nrm ${code}\necho unpacking\nsleep 10\n`, { mode: 0o755 });
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv('PATH', `${root}/bin:${process.env['PATH']}`);
  await expect(installLocked({ root, log: undefined, onLine: endChildren })).rejects.toThrow(/ended with SIGKILL/);

  vi.unstubAllEnvs();
  await installLocked({ root, log: undefined, onLine: undefined });
  expect(existsSync(code)).toBe(true);

  // A finished installation is kept with what was compiled in it, also if npm then fails.
  const compiled = join(root, 'node_modules/part/binding.node');
  writeFileSync(compiled, '');
  writeFileSync(join(root, 'bin/npm'), '#!/bin/sh\necho ENOTFOUND\nexit 1\n');
  vi.stubEnv('PATH', `${root}/bin:${process.env['PATH']}`);
  await expect(installLocked({ root, log: undefined, onLine: undefined })).rejects.toThrow(/not reached/);
  vi.unstubAllEnvs();
  await installLocked({ root, log: undefined, onLine: undefined });
  expect(existsSync(compiled)).toBe(true);
}, 120_000);

describeWith('system packages', [...missingRoot(), ...missingPrograms('dpkg')], () => {
  it('are installed after an interrupted dpkg', async () => {
    const admin = join(folder, 'dpkg');
    mkdirSync(join(admin, 'updates'), { recursive: true });
    for (const file of ['status', 'updates/0000']) writeFileSync(join(admin, file), '');
    // Like apt, it refuses to install while dpkg's journal has an entry.
    writeFileSync(join(folder, 'apt-get'), `#!/bin/sh\n[ $3 = update ] || [ ! -e ${admin}/updates/0000 ]\n`, { mode: 0o755 });
    onTestFinished(() => void vi.unstubAllEnvs());
    vi.stubEnv('DPKG_ADMINDIR', admin);
    const env = { ...process.env, PATH: `${folder}:${process.env['PATH']}:/usr/sbin:/sbin` };
    expect(await installSystemPackages({ purpose: 'package', env, log: undefined, onLine: undefined })).toMatch(/^done/);
  });
});
