/**
 * `node reader.ts OPERATOR-CONFIG`: the ledger's longest work, without a pause, until it is killed.
 * It is a process of its own, so that parsing the answers does not delay the simulated hosts.
 */
import { connectedBackend } from '../../../client/connected-backend.ts';
import { accepted } from './simulated-host.ts';

const backend = connectedBackend(
  { flag: process.argv[2] ?? null, environment: {}, workingDirectory: process.cwd() });
const ledger = await backend.ledger();
const vms = (await ledger.listVms({ keys: ['protected'], form: 'summary' })).map(({ vm }) => vm);
const tell = (msg: string): boolean => process.stdout.write(`${JSON.stringify({ msg })}\n`);

async function read(): Promise<never> {
  for (;;) {
    await ledger.listVms();
    await ledger.readReports('replication');
    await ledger.takeBackup();
    tell('read');
  }
}

/** Fills the log, so that checkpoints are written. */
async function relabel(): Promise<never> {
  for (let count = 0; ; count += 10) {
    await accepted(ledger, Array.from({ length: 10 }, (_, at) => ({
      kind: 'label-vm', vm: vms[(count + at) % vms.length]!, labels: { round: String(count) } })));
  }
}

tell('ready');
await Promise.all([read(), relabel()]);
