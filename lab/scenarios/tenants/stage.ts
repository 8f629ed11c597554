/** Two hosts with an API server, and small guests that run the lab's shell commands. */
import { connect } from '../../../client/index.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { vmName } from '../../../contracts/identity.ts';
import type { VmSpec } from '../../../contracts/runner.ts';
import { mib } from '../../../contracts/units.ts';
import { startApi } from '../../api.ts';
import { specOf } from '../../bench/engines/direct.ts';
import { runCommand } from '../../command.ts';
import { composeLab } from '../../compose.ts';
import { systemQemuProgram, type GuestImage } from '../../guest-image.ts';
import type { Lab } from '../../lab.ts';
import { labNetworks, type LabHost } from '../../network/plan.ts';
import { commandIn } from '../../processes.ts';
import { Site } from '../dr/recovery-sites.ts';
import { guestVariant } from '../guest-variant.ts';
import { addressOf, waitFor, type Guest } from '../incident/stage.ts';

export const [shellPort, echoPort] = [7072, 7000];
export const clientAddress = `${labNetworks.vmSegment}.2`;
export const macOf = ({ octet }: Guest): string =>
  `52:4e:43:00:01:${octet.toString(16).padStart(2, '0')}`;

export const inBackground = (command: string): string =>
  `(${command}) </dev/null >/dev/null 2>&1 &`;

/** The lab's guest with two more servers. */
const imageWithShell = (lab: Lab): Promise<GuestImage> => guestVariant(lab, 'shell', (init) =>
  init.replace(/^shut_down\(\)/m, (line) =>
    `nc -ll -p ${shellPort} -e sh &\nnc -ll -p ${echoPort} -e cat &\n${line}`));

export async function completed<Outcome extends { readonly kind: string }>(
  started: Promise<{ readonly id: string; wait(): Promise<Outcome> }>,
): Promise<Extract<Outcome, { readonly kind: 'completed' }>> {
  const run = await started;
  const outcome = await run.wait();
  if (outcome.kind === 'completed') return outcome as never;
  throw new CodedError('internal', `${run.id}: ${JSON.stringify(outcome)}`);
}

type Client = Awaited<ReturnType<typeof connect>>;
type Settings = Pick<Parameters<typeof composeLab>[0], 'accelerator' | 'volumes' | 'baselines'>;

export class TenantStage {
  readonly lab: Lab;
  readonly site: Site;
  readonly operations: Client['operations'];
  readonly client: Client;
  readonly #image: GuestImage;

  private constructor(site: Site, client: Client, image: GuestImage) {
    [this.lab, this.site, this.client, this.#image] = [site.lab, site, client, image];
    this.operations = client.operations;
  }

  static async compose(lab: Lab, settings: Settings, needsApi = true): Promise<TenantStage> {
    const image = await imageWithShell(lab);
    const services = await composeLab({ lab, program: systemQemuProgram, ...settings });
    if (needsApi) await startApi(lab, services);
    const client = await connect({ config: services.operatorConfigPath });
    return new TenantStage(new Site(lab, services), client, image);
  }

  /** Resolves when its shell answers, which its rules must allow. */
  async create(guest: Guest, host: LabHost, fields: Partial<VmSpec> = {}): Promise<void> {
    const [image, address] = [this.#image, `${addressOf(guest)}/24`];
    const spec = specOf({ vm: vmName(guest.name), image, guest: {
      address, macAddress: macOf(guest), memoryBytes: 128 * mib, vcpuCount: 1, diskBytes: 0,
      commandLine: `${image.kernelCommandLine} novacron.ip=${address} novacron.pattern=1M`,
    } });
    await completed(this.operations.createVm({ spec: { ...spec, ...fields }, host: host.name }));
    await this.untilUp(guest);
  }

  async untilUp(guest: Guest): Promise<void> {
    await waitFor(`${guest.name} answers`, () => this.inGuest(guest, 'echo up'));
  }

  /** What the script has printed. Each call is a new connection from outside the cluster. */
  inGuest(guest: Guest, script: string): Promise<string> {
    return this.ask(guest, shellPort, `${script}\nexit\n`);
  }

  ask(guest: Guest, port: number, input: string, connectSeconds = 20): Promise<string> {
    return runCommand(commandIn(this.lab.plan.clientNamespace,
      ['busybox', 'nc', '-w', String(connectSeconds), addressOf(guest), String(port)]), { input });
  }

  migrate({ name }: Guest, host: LabHost) {
    return completed(this.operations.migrateVm({ vm: name, to: host.name }));
  }

  async flushFirewall({ namespace }: LabHost): Promise<void> {
    await runCommand(commandIn(namespace, ['nft', 'flush', 'ruleset']));
  }

  async restartRunner(host: LabHost, meanwhile?: () => Promise<unknown>): Promise<void> {
    const runner = this.lab.started(`host-${host.name}`);
    await runner.kill();
    await meanwhile?.();
    await this.lab.start(runner.spec);
  }

  async close(): Promise<void> {
    await Promise.all([this.client.close(), this.site.ledger.close()]);
  }
}
