/** `novacron join` with a control token: gives a host the files of a control machine. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { openLedger } from '../../../client/ledger/client.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { tolerantCountMin } from '../../../contracts/ledger/control-machines.ts';
import type { ControlMachines } from '../../../contracts/ledger/control-machines.ts';
import { readMachineList } from '../../../lib/control-plane/machine-list.ts';
import { readInputText } from '../../../lib/input-file.ts';
import { version } from '../../../lib/installation.ts';
import { fetchControlBundle } from '../../../lib/pki/authority-client.ts';
import type { JoinToken } from '../../../lib/pki/join-token.ts';
import { openRevocationList } from '../../../lib/pki/revocation.ts';
import { clusterKeyName } from '../backup/cluster-key.ts';
import { localStore } from '../backup/settings.ts';
import { withWorkspace } from '../backup/workspace.ts';
import { credentialsDir, materialOf } from '../config-files.ts';
import { readDatabaseConfig, readSecrets } from '../database/files.ts';
import { ownProblem, readDatabaseStates } from '../database/health.ts';
import { requireDatabasePrograms } from '../database/programs.ts';
import { run } from '../detect.ts';
import type { Machine } from '../machine.ts';
import { placeConfiguration } from '../restore/configuration.ts';
import { pointHostAt, writeMachine } from '../restore/host-files.ts';
import { SetAside } from '../restore/set-aside.ts';
import {
  placeClusterKey, placeState, successorOf, temporaryCaller, unpack,
} from '../restore/unpacked.ts';
import type { Unpacked } from '../restore/unpacked.ts';
import { supervisorOf } from '../services.ts';
import { readGroupKeys } from './invitation.ts';
import { storeMachineList } from './machine-list.ts';
import {
  askForVoters, changeList, configureMember, entryOf, missingList, waitOut, withMachine,
} from './members.ts';
import type { Report } from './members.ts';
import { requireControlPorts } from './ports.ts';

async function enlist(
  { dir, lost }: Unpacked, { layout, host }: Machine,
): Promise<ControlMachines> {
  const { tls, revokedPath: path } = await temporaryCaller(join(dir, 'authority'), dir);
  const ledger = await openLedger({
    ...lost.cluster.ledger, tls, revoked: openRevocationList({ path, caPath: tls.caPath }),
    listDir: credentialsDir(layout, 'host'),
  });
  try {
    const members = (await ledger.readGroup())?.members ?? [];
    if (members.some(({ name, role }) => name === host.name && role !== 'outside')) {
      throw new CodedError('control/refused', `${host.name} has voted before, and has lost that `
        + `state. Run \`novacron control remove ${host.name}\` on another control machine first`);
    }
    return await changeList(ledger, (list = missingList()) => withMachine(list, host));
  } finally {
    await ledger.close();
  }
}

/** machine.json changes last, so that repeating an interrupted run starts over. */
export const takeControlFiles = (
  known: Machine, token: JoinToken, report: Report,
): Promise<Machine> => withWorkspace(localStore(known.layout), async (scratch) => {
  const [{ layout, host }, path] = [known, join(scratch, 'bundle')];
  const material = materialOf(layout, { role: 'host', name: host.name });
  report(`fetching the configuration and the keys from ${token.address}`);
  await writeFile(path, await fetchControlBundle({ token, material }));
  const unpacked = await unpack(path, Buffer.from(token.controlKey ?? '', 'base64url'), scratch);
  const [{ release }, saved] = [unpacked.manifest, { etc: join(scratch, 'etc') }];
  if (release !== version) {
    throw new CodedError('control/refused',
      `${token.address} has NovaCron ${release}, and this machine ${version}; install the same`);
  }
  requireDatabasePrograms(host, readSecrets(saved).postgresqlMajor);
  const { machine, relocation } = successorOf(unpacked, layout, host);
  await requireControlPorts(machine);
  const founders = readGroupKeys(saved)?.founders ?? [];
  const list = await enlist(unpacked, known);
  const aside = new SetAside(layout);
  // It reads the certificates to renew only at its start. A new machine may lack the unit.
  await supervisorOf(known).stop(['renewal']).catch(() => undefined);
  await aside.controlPlane();
  await placeClusterKey(layout, readInputText(join(scratch, clusterKeyName)), aside);
  await placeState(layout, 'authority', join(scratch, 'authority'));
  await placeConfiguration(unpacked, machine, relocation, null);
  await configureMember(layout, entryOf(list, host.name), founders);
  await storeMachineList(layout, list);
  await pointHostAt(machine, null);
  // The copies are not flushed, and a repeat after a power cut would keep empty ones.
  await run('sync', '--file-system', layout.etc);
  await writeMachine(machine);
  return machine;
});

/** Returns when this machine has a copy of the database and, from three machines on, its votes. */
export async function awaitMembership(machine: Machine, report: Report): Promise<void> {
  const config = readDatabaseConfig(machine.layout);
  report('waiting until the ledger and the database have caught up');
  await waitOut(async () => {
    // Read each time, because another machine may be joining too.
    const ids = readMachineList(machine.layout.etc)?.machines.map(({ id }) => id) ?? [];
    return (ids.length < tolerantCountMin ? null : await askForVoters(machine, ids))
      ?? ownProblem(config, await readDatabaseStates(config));
  }, report);
}
