/**
 * The name under which this cluster holds cloud VMs and DNS names. It is chosen on first use and
 * kept in the ledger, so it returns with a backup, and clusters that share an authority differ.
 */
import { randomBytes } from 'node:crypto';
import { readRecord, writeRecord, type RecordLedger } from '../../client/ledger/records.ts';

export async function readClusterId(ledger: RecordLedger): Promise<string> {
  for (;;) {
    const stored = await readRecord<string>(ledger, 'cluster-id', 'id');
    if (stored !== undefined) return stored.value;
    const value = `c${randomBytes(8).toString('hex')}`;
    await writeRecord(ledger, { of: 'cluster-id', name: 'id', value, ifVersion: 0 });
  }
}
