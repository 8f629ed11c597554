/**
 * The steps that `init --restore` and `init --adopt` share. Everything is prepared and checked in a
 * private directory first. restore.json then records the progress, so that a repeat completes it.
 */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import { publicFileMode, removeFile, writeFileAtomically } from '../../../lib/atomic-file.ts';
import { lacksAddress } from '../../../lib/boot-wait.ts';
import { readConfigFile } from '../../../lib/input-file.ts';
import { runLedgerProgram } from '../backup/ledger-files.ts';
import { localStore } from '../backup/settings.ts';
import { withWorkspace } from '../backup/workspace.ts';
import { credentialsDir, materialOf } from '../config-files.ts';
import { forgetMachineList } from '../control/machine-list.ts';
import { chooseHost, detectAddress, requireHostAddress, run } from '../detect.ts';
import { editConfig } from '../edit-config.ts';
import { asConfigured } from '../host-changes.ts';
import { configPath, ports, readMachine, restorePath } from '../machine.ts';
import type { HostChoices, Layout, Machine } from '../machine.ts';
import { ledgerSettings } from '../process-configs.ts';
import { supervisorOf } from '../services.ts';
import { backUpOnce, foundCluster, makeHostDirectory } from '../setup.ts';
import type { InitFlags } from '../setup.ts';
import { pointHostAt, writeMachine } from './host-files.ts';
import { SetAside } from './set-aside.ts';

export type Report = (line: string) => void;

const findings = z.object({
  /** The host of the lost first machine, unless this machine has its name. */
  lostHost: z.string().nullable(),
  /** The other hosts in the backup, and those that gave their revocation list. */
  hosts: z.array(z.string()), heardHosts: z.array(z.string()),
  /** Whether the hosts must be told another address. */
  hasMoved: z.boolean(),
  /** The other control machines, and the highest id in their list; 0 without a list. */
  controlMachines: z.array(z.string()).default([]), lastControlId: z.int().default(0),
});
export type Findings = z.infer<typeof findings>;

const progress = z.object({
  version: z.literal(1), command: z.string(), step: z.enum(['placing', 'starting']),
  findings, replacedDir: z.string(),
});
type Progress = z.infer<typeof progress>;

export interface Prepared {
  readonly machine: Machine;
  readonly findings: Findings;
  /** Whether this host's certificate is from another authority. */
  readonly isForeignHost: boolean;
  /** Writes the state and the configuration, once what was there has been moved away. */
  readonly place: (aside: SetAside) => Promise<void>;
}

export interface Rebuild<Result> {
  /** Identifies the work, and is shown to an operator who finds it interrupted. */
  readonly command: string;
  /** Changes nothing outside `scratch`. */
  readonly prepare: (scratch: string) => Promise<Prepared>;
  /** Runs once the services work. */
  readonly complete: (machine: Machine, found: Findings, scratch: string) => Promise<Result>;
}

export interface Rebuilt extends Findings {
  readonly machine: Machine;
  /** Where the files are that were replaced; null if there were none. */
  readonly replacedDir: string | null;
}

/** A machine that is a host stays that host, with its VMs. */
export async function hostChoices(
  layout: Layout, known: Machine | null, flags: InitFlags, report: Report,
): Promise<HostChoices> {
  if (known === null) return chooseHost(layout, flags, await detectAddress(), report);
  const { host } = asConfigured(known);
  if (host.edge) throw new CodedError('input/invalid', 'an edge host cannot be the first machine');
  const { address = host.address } = flags;
  if (address !== host.address) await requireHostAddress(address);
  return { ...host, address };
}

export function ownVms(layout: Layout): string[] {
  const dir = join(localStore(layout).directory, '../vms');
  return existsSync(dir) ? readdirSync(dir).filter((name) => !name.startsWith('.')) : [];
}

/** Makes a ledger's state in `scratch/ledger`, and returns a configuration file that names it. */
export async function prepareLedger(
  layout: Layout, scratch: string, ...how: readonly string[]
): Promise<string> {
  const path = join(scratch, 'ledger.json');
  const unused = { address: '127.0.0.1', port: ports.ledger };
  const settings = ledgerSettings({
    stateDir: join(scratch, 'ledger'), revokedPath: join(scratch, 'authority/revoked.json'),
    tls: materialOf(layout, { role: 'ledger', name: 'restore' }), listen: unused, metrics: unused,
  });
  await writeFileAtomically(
    { path, data: JSON.stringify({ version: 1, ...settings }), mode: publicFileMode });
  await runLedgerProgram('restore', '--config', path, ...how);
  return path;
}

function readProgress(layout: Layout): Progress | null {
  const path = restorePath(layout);
  return existsSync(path) ? readConfigFile({ path, schema: progress }) : null;
}

const writeProgress = (layout: Layout, value: Progress): Promise<void> => writeFileAtomically(
  { path: restorePath(layout), data: `${JSON.stringify(value, null, 2)}\n`, mode: publicFileMode });

async function replace(
  known: Machine | null, command: string, prepared: Prepared, report: Report,
): Promise<Progress> {
  const { machine, machine: { layout, host } } = prepared;
  const [aside, earlier] = [new SetAside(layout), readProgress(layout)];
  const begun: Progress = {
    version: 1, command, step: 'placing', findings: prepared.findings,
    replacedDir: earlier !== null && existsSync(earlier.replacedDir)
      ? earlier.replacedDir : aside.dir,
  };
  report('writing the state and the configuration; VMs keep running');
  await writeProgress(layout, begun);
  // The units of an interrupted first run may not be installed, which fails this harmlessly.
  if (known !== null) await supervisorOf(known).stop().catch((error) => {
    if (earlier === null) throw error;
  });
  await writeMachine(machine);
  await aside.controlPlane();
  await forgetMachineList(layout);
  if (prepared.isForeignHost) await aside.move('etc', [credentialsDir(layout, 'host')]);
  await localStore(layout).removeNote();
  await prepared.place(aside);
  await pointHostAt(machine, layout.state('authority'));
  if (known !== null && existsSync(configPath(layout, 'host'))) {
    await moveListeners(layout, host.address);
  }
  await run('sync', '--file-system', layout.etc);
  await writeProgress(layout, { ...begun, step: 'starting' });
  return begun;
}

/** An address that the operator has set for migrations stays, if the machine still has it. */
async function moveListeners(layout: Layout, address: string): Promise<void> {
  const [path, listener] = [configPath(layout, 'host'), z.object({ address: z.string() })];
  const listeners = readConfigFile({ path, schema: z.object({ peer: listener, lanes: listener }) });
  for (const [key, old] of Object.entries(listeners)) {
    if (!await lacksAddress(old.address)) continue;
    await editConfig(path, [{ key: [key, 'address'], value: address }]);
  }
}

export async function rebuild<Result extends object>(
  { layout, known }: { readonly layout: Layout; readonly known: Machine | null },
  flags: InitFlags, report: Report, { command, prepare, complete }: Rebuild<Result>,
): Promise<Rebuilt & Result> {
  // The store would create it with a mode that VMs cannot enter.
  makeHostDirectory(layout);
  const rebuilt = await withWorkspace(localStore(layout), async (scratch) => {
    const open = readProgress(layout);
    const { findings: found, replacedDir } = open?.command === command && open.step === 'starting'
      ? open : await replace(known, command, await prepare(scratch), report);
    const placed = readMachine(layout);
    if (placed === null) throw new CodedError('host/files', `${layout.etc} lacks machine.json`);
    const machine = await foundCluster(placed, flags, report);
    const result = await complete(machine, found, scratch);
    await removeFile(restorePath(layout));
    return {
      ...found, ...result, machine, replacedDir: existsSync(replacedDir) ? replacedDir : null };
  });
  await backUpOnce(rebuilt.machine, report);
  return rebuilt;
}
