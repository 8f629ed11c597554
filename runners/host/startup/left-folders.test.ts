import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { pino } from 'pino';
import { afterAll, beforeEach, expect, it, onTestFinished } from 'vitest';
import { scriptPath } from '../../../lib/installation.ts';
import { listVmDirectories, vmPaths } from '../../hypervisor/vm-directory.ts';
import { removeLeftFolders } from './left-folders.ts';

const dir = mkdtempSync(join(tmpdir(), 'left-'));
const [stateDir, memoryDir, vms] = [join(dir, 'state'), join(dir, 'memory'), join(dir, 'state/vms')];
const left = ['state/vms/db/disks/import-a1B2c3/image', 'state/libvirt/web/return-a1B2c3/tpm-state', 'state/.point-a1B2c3/file', 'memory/.point-a1B2c3/file'];
const kept = ['state/vms/db/disks/import-volume.img', 'state/vms/import-server/disks/root.img', 'state/libvirt/return-office/tracking.json'];
const existing = () => [...left, ...kept].filter((path) => existsSync(join(dir, path)));

beforeEach(() => {
  for (const path of [...left, ...kept]) {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), '');
  }
});
afterAll(() => rmSync(dir, { recursive: true }));

it('removes work folders, and no VM or disk with a similar name', async () => {
  await removeLeftFolders({ stateDir, memoryDir },
    { names: () => listVmDirectories(vms), paths: (vm) => vmPaths(vms, vm) }, pino({ level: 'silent' }));
  expect(existing()).toEqual(kept);
});

it('ends a second runner before it touches the work of the first', { timeout: 120_000 }, async () => {
  const first = createServer().listen(join(dir, 'host.sock'));
  onTestFinished(() => void first.close());
  await once(first, 'listening');
  const listener = (port: number) => ({ address: '127.0.0.1', port });
  writeFileSync(join(dir, 'host.json'), JSON.stringify({
    version: 1, profile: 'lab', name: 'h1', stateDir, memoryDir, runtimeDir: dir, ledger: listener(1), peer: listener(2), lanes: listener(3),
    temporal: { address: '127.0.0.1:1', namespace: 'novacron', tls: null }, revokedPath: 'revoked.json', payloadKeysPath: null, metrics: null,
    vmBridge: 'br-vm', segments: ['lab'], accelerator: 'tcg', uidBase: 200_000,
    qemu: { command: ['/bin/false'], environment: {} }, qemuImg: ['/bin/false'], guardPath: '/bin/false',
    tls: { caPath: join(dir, 'ca'), certPath: join(dir, 'cert'), keyPath: join(dir, 'key') },
  }));
  const { status, stdout, stderr } = spawnSync(
    process.execPath, [scriptPath('runners/host/main.ts'), '--config', join(dir, 'host.json')], { encoding: 'utf8' });
  expect(stdout + stderr).toContain('another runner answers there');
  expect([status, existing()]).toEqual([1, [...left, ...kept]]);
});
