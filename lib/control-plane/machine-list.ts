/** A machine's copy of the list of control machines. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { controlMachines, controlMachinesFile } from '../../contracts/ledger/control-machines.ts';
import type { ControlMachines } from '../../contracts/ledger/control-machines.ts';
import { readConfigFile } from '../input-file.ts';

/** Returns null if the directory has none. */
export function readMachineList(dir: string): ControlMachines | null {
  const path = join(dir, controlMachinesFile);
  return existsSync(path) ? readConfigFile({ path, schema: controlMachines }) : null;
}
