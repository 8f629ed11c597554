/** A machine's copies of the list of control machines: one in `etc`, and one beside each ca.pem. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { controlMachinesFile } from '../../../contracts/ledger/control-machines.ts';
import type { ControlMachines } from '../../../contracts/ledger/control-machines.ts';
import { removeFile } from '../../../lib/atomic-file.ts';
import { writeMachineList } from '../../../lib/control-plane/machine-list.ts';
import { readConfigFile } from '../../../lib/input-file.ts';
import { credentialsDir, founderRoles } from '../config-files.ts';
import { configPath, machineRecord, type Layout } from '../machine.ts';

const credentialDirs = (layout: Layout): string[] =>
  [...new Set(founderRoles.map((role) => credentialsDir(layout, role)))];

/** They may name a machine that was removed before this one got its first list. */
function configuredAddresses(layout: Layout): string[] {
  const path = configPath(layout, 'machine');
  if (!existsSync(path)) return [];
  const schema = machineRecord.pick({ cluster: true, authority: true });
  const { cluster, authority } = readConfigFile({ path, schema });
  return [cluster.ledger.address, authority.address];
}

/** Writes the copies that differ. */
export async function storeMachineList(layout: Layout, list: ControlMachines): Promise<void> {
  const aliases = configuredAddresses(layout);
  const dirs = credentialDirs(layout).filter((dir) => existsSync(join(dir, 'ca.pem')));
  for (const dir of [layout.etc, ...dirs]) await writeMachineList(dir, list, aliases);
}

export async function forgetMachineList(layout: Layout): Promise<void> {
  for (const dir of [layout.etc, ...credentialDirs(layout)]) {
    await removeFile(join(dir, controlMachinesFile));
  }
}
