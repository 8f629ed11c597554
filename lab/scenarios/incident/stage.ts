/** A site with a repository whose hosts can probe their guests, and the faults of incidents. */
import { join } from 'node:path';
import { readIncidents } from '../../../client/incidents/records.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { Incident } from '../../../contracts/health/incident.ts';
import type { HealthReport } from '../../../contracts/health/status.ts';
import { vmName } from '../../../contracts/identity.ts';
import { mib } from '../../../contracts/units.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { QmpClient } from '../../../runners/hypervisor/qmp/client.ts';
import { observerSocketOf, specOf } from '../../bench/engines/direct.ts';
import { OutsideClient } from '../../client/outside-client.ts';
import { runCommand } from '../../command.ts';
import { composeLab, imageDirectory, type LabServices } from '../../compose.ts';
import { placeGuestImage, systemQemuProgram } from '../../guest-image.ts';
import { Lab } from '../../lab.ts';
import { labNetworks, storageAddress, type LabHost } from '../../network/plan.ts';
import { commandIn } from '../../processes.ts';
import { startS3Store, type ObjectStore } from '../../stores/object-store.ts';
import { addGuestAddress, repository, Site } from '../dr/recovery-sites.ts';

export const redisPort = 6379;
const waitMsMax = 240_000;

export interface Guest {
  readonly name: string;
  readonly octet: number;
}

export const addressOf = ({ octet }: Guest): string => `${labNetworks.vmSegment}.${octet}`;

export async function waitFor<Value>(
  what: string, find: () => Promise<Value | false | null | undefined>,
): Promise<Value> {
  const found = await pollUntil(() => find().catch(() => null).then((one) => one || null),
    { timeoutMs: waitMsMax, intervalMs: 250 });
  if (found === null) throw new CodedError('internal', `timed out waiting until ${what}`);
  return found as Value;
}

/** A small guest with Redis and a check of its port. An NMI makes its kernel hang. */
export function checkedSpec(
  lab: Lab, guest: Guest, fields: Readonly<Record<string, unknown>> = {},
): object {
  const image = placeGuestImage(imageDirectory(lab));
  const address = `${addressOf(guest)}/24`;
  const spec = specOf({ vm: vmName(guest.name), image, guest: {
    address, macAddress: `52:4e:43:00:01:${guest.octet.toString(16).padStart(2, '0')}`,
    memoryBytes: 128 * mib, vcpuCount: 1, diskBytes: 64 * mib,
    commandLine: `${image.kernelCommandLine} novacron.ip=${address} novacron.pattern=1M `
      + 'unknown_nmi_panic panic=0',
  } });
  const health = { checks: [{ tcp: redisPort }], ...fields['health'] as object };
  return { ...spec, ...fields, health };
}

export class IncidentStage {
  readonly lab: Lab;
  #composed: { readonly site: Site; readonly services: LabServices } | null = null;
  #store: ObjectStore | null = null;
  readonly #clients: OutsideClient[] = [];

  private constructor(lab: Lab) {
    this.lab = lab;
  }

  /** Creates only the networks; `lower` also ends whatever `compose` has started. */
  static async raise(hostCount: number): Promise<IncidentStage> {
    return new IncidentStage(await Lab.raise({ hostCount }));
  }

  get composed(): { readonly site: Site; readonly services: LabServices } {
    if (this.#composed === null) throw new CodedError('internal', 'the stage is not composed');
    return this.#composed;
  }

  get site(): Site {
    return this.composed.site;
  }

  async compose(accelerator: 'tcg' | 'kvm' = 'tcg'): Promise<void> {
    const { lab, lab: { plan, directories } } = this;
    await Promise.all(plan.hosts.map((host) => addGuestAddress(host, 2 + host.number)));
    const store = this.#store = await startS3Store({
      directory: join(directories.data, 'store'), namespace: plan.storageNamespace,
      address: storageAddress,
    });
    const services = await composeLab({ lab, program: systemQemuProgram, accelerator });
    this.#composed = { site: new Site(lab, services), services };
    await this.site.run('repository', 'add', repository, ...store.addArguments);
  }

  async create(guest: Guest, host: LabHost, fields = {}): Promise<void> {
    const path = this.site.file(guest.name, checkedSpec(this.lab, guest, fields));
    await this.site.run('vm', 'create', '--spec', path, '--host', host.name);
  }

  async health({ name }: Guest): Promise<HealthReport | undefined> {
    return (await this.site.ledger.readReports('health', [name]))?.[0];
  }

  untilHealth(guest: Guest, state: HealthReport['state']): Promise<HealthReport> {
    return waitFor(`${guest.name} is ${state}`,
      () => this.health(guest).then((one) => one?.state === state && one));
  }

  async incidents(guest?: Guest): Promise<Incident[]> {
    return (await readIncidents(this.site.ledger))
      .filter(({ subject }) => guest === undefined || subject === guest.name);
  }

  /** Waits until the guest's latest incident is in that state. */
  untilIncident(guest: Guest, state: Incident['state']): Promise<Incident> {
    return waitFor(`the incident of ${guest.name} is ${state}`,
      () => this.incidents(guest).then(([one]) => one?.state === state && one));
  }

  /** Resolves when the guest serves a client outside the cluster. */
  async connect(guest: Guest): Promise<OutsideClient> {
    const client = await OutsideClient.whenGuestAnswers({
      labId: this.lab.id, namespace: this.lab.plan.clientNamespace, address: addressOf(guest),
      writeEveryMs: 50, echoEveryMs: 1_000,
    }, waitMsMax);
    this.#clients.push(client);
    return client;
  }

  /** Sends a command to the guest's QEMU, past its runner. */
  async tellVmm({ name }: Guest, host: LabHost, command: string): Promise<void> {
    const qmp =
      await QmpClient.connect({ socketPath: observerSocketOf(this.lab, host, vmName(name)) });
    await qmp.execute(command).finally(() => qmp.close());
  }

  hang(guest: Guest, host: LabHost): Promise<void> {
    return this.tellVmm(guest, host, 'inject-nmi');
  }

  /** Adds a rule to the host's own firewall. The result removes it. */
  async block(host: LabHost, hook: 'input' | 'output', rule: string): Promise<() => Promise<void>> {
    const nft = (input: string) =>
      runCommand(commandIn(host.namespace, ['nft', '-f', '-']), { input });
    await nft(`table inet site {\n chain ${hook} {\n type filter hook ${hook} priority 0;\n ${
      rule}\n }\n}\n`);
    return async () => void await nft('delete table inet site\n');
  }

  async lower(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close()));
    await this.#composed?.site.ledger.close();
    await this.#store?.stop();
    await this.lab.lower();
  }
}
