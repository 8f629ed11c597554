/** Puts known data on a VM's disk without a guest, and reads it back. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { z } from 'zod';
import { mib } from '../../contracts/units.ts';
import { runCommand } from '../../lab/command.ts';
import { diskBackendPath } from '../../runners/hypervisor/hardware/disk-backends.ts';
import { QmpClient } from '../../runners/hypervisor/qmp/client.ts';
import type { VmPaths } from '../../runners/hypervisor/vm-directory.ts';

/** Repeats the marker as the guest would, through its disk device. */
export async function writeMarker(paths: VmPaths, disk: string, offset: number, marker: string, bytes = mib): Promise<void> {
  const source = join(paths.runDirectory, 'marker');
  writeFileSync(source, marker);
  const qmp = await QmpClient.connect({ socketPath: paths.observerSocket });
  const device = await diskBackendPath(qmp, disk);
  for (const command of [`write -s ${source} ${offset} ${bytes}`, 'flush']) {
    expect(await qmp.execute('human-monitor-command', { reply: z.string(), timeoutMs: 60_000,
      arguments: { 'command-line': `qemu-io -d ${device} "${command}"` } })).toBe('');
  }
  qmp.close();
  rmSync(source);
}

/** Of a qcow2 image that is not encrypted. */
export async function readImage(path: string): Promise<Buffer> {
  await runCommand(['qemu-img', 'convert', '-f', 'qcow2', path, `${path}.raw`]);
  return readFileSync(`${path}.raw`);
}
