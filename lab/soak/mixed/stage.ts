/** The lab of the mixed load: two hosts as `init` sets them up, a repository and two guests. */
import { chmodSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { hasTemporalServer } from '../../../infra/temporal/programs.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { freePort } from '../../../runners/free-port.ts';
import { startApi, type LabApi } from '../../api.ts';
import type { OutsideClient } from '../../client/outside-client.ts';
import { runCommand } from '../../command.ts';
import { composeLab, imageDirectory } from '../../compose.ts';
import { greet, guestOf } from '../../faults/guests.ts';
import { placeGuestImage, systemQemuProgram } from '../../guest-image.ts';
import type { Lab } from '../../lab.ts';
import { loopback, openPortForwards } from '../../port-forwards.ts';
import { labPorts } from '../../ports.ts';
import { ApiUser } from './api-user.ts';

export const repository = 'offsite';
/** Two tiers, so that maintenance both merges and deletes. The first is the shortest allowed. */
const retention = 'all:5min,1min:8min';
/** Slow enough that Redis's log does not fill the guest's disk within a day. */
const writeEveryMs = 500;

export interface Stage {
  readonly lab: Lab;
  readonly api: LabApi;
  /** On loopback, by the name of the process. */
  readonly metricsPorts: ReadonlyMap<string, number>;
  /** The clients of the guest that keeps its QEMU for the whole run, and of the one that moves. */
  readonly clients: Readonly<Record<'resident' | 'mover', OutsideClient>>;
  /** Those of deleted VMs that the repository still has, oldest first. */
  readonly leftBranches: { vm: string; branch: string | undefined; deletedAtMs: number }[];
}

/** A checkout has the server of the package only after building it. */
export const temporalServer = (): 'packaged' | 'development' =>
  (hasTemporalServer() ? 'packaged' : 'development');

/** The guest holds leases from the ledger and the repository. Returns its address. */
export async function createProtected(
  lab: Lab, user: ApiUser,
  { name, octet, host }: { readonly name: string; readonly octet: number; readonly host: string },
): Promise<string> {
  const image = placeGuestImage(imageDirectory(lab));
  const { spec, address } = guestOf({ name, octet, image, volume: null, failover: 'automatic' });
  await user.run('create', 'POST /v1/vms', { spec, host });
  await user.run('protect', `POST /v1/vms/${name}/protect`, { to: repository, fencing: 'witness' });
  return address;
}

async function forwardMetrics(lab: Lab): Promise<Map<string, number>> {
  const { controlAddress, hosts } = lab.plan;
  const endpoints = [
    { name: 'ledger', address: controlAddress, port: labPorts.metrics },
    { name: 'control', address: controlAddress, port: labPorts.metrics + 1 },
    ...hosts.map(({ name, managementAddress }) =>
      ({ name: `host-${name}`, address: managementAddress, port: labPorts.metrics })),
  ];
  const ports = await openPortForwards(lab, endpoints, 'forward-metrics');
  return new Map(endpoints.map(({ name }, index) => [name, ports[index]!]));
}

export async function raiseStage(lab: Lab, tell: (what: string) => void): Promise<Stage> {
  const { data } = lab.directories;
  // Temporary files are counted too, so they must not mix with those of other programs.
  const environment = { TMPDIR: join(data, 'tmp') };
  mkdirSync(environment.TMPDIR);
  chmodSync(environment.TMPDIR, 0o1777);
  placeGuestImage(imageDirectory(lab));
  const services = await composeLab({
    lab, program: systemQemuProgram, settings: 'init', temporalServer: temporalServer(),
    environmentOf: () => environment, onStep: (step) => tell(`ready: ${step}`),
  });
  const metricsPorts = await forwardMetrics(lab);
  const metrics = { address: loopback, port: await freePort() };
  metricsPorts.set('api', metrics.port);
  const api = await startApi(lab, services, { settings: { metrics }, environment });
  await runCommand([
    process.execPath, scriptPath('cli/main.ts'), '--config', services.operatorConfigPath,
    'repository', 'add', repository, join(data, 'repository'), '--retention', retention,
    '--key-file', join(data, 'repository.key')]);
  tell('booting two guests');
  const boot = async (name: string, octet: number, host: string): Promise<OutsideClient> =>
    greet(lab, await createProtected(lab, new ApiUser(api), { name, octet, host }), writeEveryMs);
  const [resident, mover] =
    await Promise.all([boot('resident', 10, 'h1'), boot('mover', 11, 'h2')]);
  return { lab, api, metricsPorts, clients: { resident, mover }, leftBranches: [] };
}
