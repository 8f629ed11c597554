/** Reads the list of control machines from the ledger. Hosts and logins may do so too. */
import { controlMachines, controlMachinesRecord } from '../../contracts/ledger/control-machines.ts';
import type { ControlMachines } from '../../contracts/ledger/control-machines.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { RecordLedger } from './records.ts';

/** Null if the ledger has no list, or is too old for one. */
export async function listedMachines(ledger: RecordLedger): Promise<ControlMachines | null> {
  try {
    const [record] = (await ledger.readRecords(controlMachinesRecord)).records;
    return record === undefined ? null : controlMachines.parse(record.value);
  } catch (error) {
    if (error instanceof CodedError && error.code === 'ownership/outdated') return null;
    throw error;
  }
}
