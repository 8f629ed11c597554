/**
 * `--scenario machines`: installs the package on two Debian machines under systemd and types the
 * README's commands, while a client outside writes to the VM.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import { vmName } from '../../../contracts/identity.ts';
import type { VmSpec } from '../../../contracts/runner.ts';
import type { OutsideClient } from '../../client/outside-client.ts';
import { runCommand } from '../../command.ts';
import { placeDebianImage } from '../../debian-guest/image.ts';
import { labSshKey, sshCommand } from '../../debian-guest/spec.ts';
import { Watch } from '../../faults/watch.ts';
import { FastTier } from '../../machines/fast-tier.ts';
import { buildCheckoutDeb } from '../../machines/installation.ts';
import { readRunInTemporalUi } from '../../machines/temporal-ui.ts';
import type { ScenarioContext, ScenarioResult } from '../scenario.ts';
import { readmeCommands } from './readme.ts';
import type { ReadmeCommand } from './readme.ts';

/** As the README names them. */
const vm = vmName('web');
const [imageFile, backups] = ['image.qcow2', '/mnt/backups'];

export interface MachinesResult extends ScenarioResult {
  /** NovaCron commands from the installed package to a migrated and protected VM. */
  readonly commands: number;
  readonly ackedWrites: number;
  readonly lostWrites: number;
  readonly runningCopiesMax: number;
  readonly failedUnits: readonly string[];
  readonly temporalUiReadable: boolean;
  /** Whether `novacron status` exits with 0, which it does only while the RPO is met. */
  readonly isHealthy: boolean;
  /** Whether SSH accepted the key. Null for the small guest, which has no SSH server. */
  readonly loggedIn: boolean | null;
}

/** Gives root's home the files that the README expects there. */
async function bringFiles(tier: FastTier, { options, tell }: ScenarioContext): Promise<void> {
  tell('building the package from this checkout');
  const deb = buildCheckoutDeb(tier.media).replace(tier.media, '/media');
  const image = options.guest === 'small' ? await tier.placeSmallGuest()
    : (await placeDebianImage(tier.media, tell)).replace(tier.media, '/media');
  // Nobody is there to answer apt's question.
  const assumeYes = "echo 'APT::Get::Assume-Yes true;' >/etc/apt/apt.conf.d/90yes";
  for (const machine of tier.machines) await machine.run(`ln -s ${deb} .; ${assumeYes}`);
  await tier.machine(1).run(`cp ${image} ${imageFile}; mkdir -p .ssh; cat >.ssh/id_ed25519.pub`,
    `${await labSshKey(tier.lab)}\n`);
}

/** Types commands, and keeps what they print. */
class Terminal {
  printed = '';
  readonly #tier: FastTier;
  readonly #tell: ScenarioContext['tell'];

  constructor(tier: FastTier, tell: ScenarioContext['tell']) {
    this.#tier = tier;
    this.#tell = tell;
  }

  async type(commands: readonly ReadmeCommand[]): Promise<void> {
    for (const { text, hosts } of commands) {
      const script = text.replace('TOKEN', () => this.find(/novacron join (\S+)/));
      await Promise.all(hosts.map(async (number) => {
        this.#tell(`h${number}# ${text}`);
        const output = await this.#tier.machine(number).run(`${script} 2>&1`);
        this.printed += output;
      }));
    }
  }

  /** The first group of `pattern` in the output so far. */
  find(pattern: RegExp): string {
    const found = pattern.exec(this.printed)?.[1];
    if (found !== undefined) return found;
    throw new CodedError('internal', `no command printed ${pattern}:\n${this.printed}`);
  }
}

/** Follows the link that `migrate` printed, and signs in as `init` said. */
async function isReadable(tier: FastTier, terminal: Terminal): Promise<boolean> {
  const first = tier.machine(1);
  const { secret: token } =
    await first.novacron<{ secret: string }>(terminal.find(/novacron (token create .*)/));
  const folder = process.env['NOVACRON_SCREENSHOTS'];
  const { input, result } = await readRunInTemporalUi({
    lab: tier.lab, token, url: terminal.find(/(https:\S+\/workflows\/\S+)/),
    caPem: readFileSync(first.path(terminal.find(/import (\S+ca\.pem)/)), 'utf8'),
    ...(folder !== undefined && { screenshot: join(folder, 'temporal-ui.png') }),
  });
  return input.includes(`"${vm}"`) && result.includes('"completed"');
}

/** Types `commands` while the client writes and the VM's copies are counted. */
async function underLoad(
  tier: FastTier, client: OutsideClient, type: () => Promise<void>,
): Promise<Pick<MachinesResult, 'ackedWrites' | 'lostWrites' | 'runningCopiesMax'>> {
  const spec = JSON.parse(await tier.machine(1).run(`novacron vm show ${vm} --spec`)) as VmSpec;
  const watch = await Watch.begin({
    lab: tier.lab, vm, address: await tier.guestAddress(),
    macAddress: spec.nics[0]?.macAddress ?? '', vmmsOf: (host) => tier.vmmsOf(host, vm),
  });
  try {
    await client.startWriting();
    await type();
    await client.stopWriting();
    const { ackedWrites, lostWrites } = await client.readBack();
    const { vcpuRunningMax, effectiveMax } = watch.end(null);
    return { ackedWrites, lostWrites, runningCopiesMax: Math.max(vcpuRunningMax, effectiveMax) };
  } finally {
    watch.end(null);
  }
}

async function show(tier: FastTier, context: ScenarioContext): Promise<MachinesResult> {
  const { options, tell } = context;
  await bringFiles(tier, context);
  const [commands, terminal] = [readmeCommands(), new Terminal(tier, tell)];
  const migrateAt = commands.findIndex(({ text }) => text.startsWith('novacron migrate'));
  await terminal.type(commands.slice(0, migrateAt));
  tell('waiting for the guest to get an address and start Redis');
  const client = await tier.outsideClient();
  const seen = await underLoad(tier, client, () => terminal.type(commands.slice(migrateAt)))
    .finally(() => client.close());
  const loggedIn = options.guest === 'small' ? null
    : (await runCommand([...sshCommand(tier.lab, await tier.guestAddress()), 'hostname']))
      .trim() === vm;
  const isHealthy = (await tier.machine(1).attempt('novacron status')).code === 0;
  tell("reading the migration in Temporal's UI, from another computer");
  const temporalUiReadable = await isReadable(tier, terminal);
  const failedUnits = (await Promise.all(tier.machines.map(async (machine) =>
    [...new Set([...await machine.failedUnits(), ...await machine.restartedUnits()])]
      .map((unit) => `${machine.name}: ${unit}`)))).flat();
  const isRight = seen.ackedWrites > 0 && seen.lostWrites === 0 && seen.runningCopiesMax === 1
    && failedUnits.length === 0 && temporalUiReadable && isHealthy && loggedIn !== false;
  return {
    outcome: isRight ? 'completed' : 'failed',
    commands: commands.filter(({ text }) => text.startsWith('novacron ')).length,
    ...seen, failedUnits, temporalUiReadable, isHealthy, loggedIn,
  };
}

export async function run(context: ScenarioContext): Promise<MachinesResult> {
  context.tell('booting two Debian 13 machines');
  return FastTier.during(
    { machineCount: 2, system: 'bare', shared: [backups] }, (tier) => show(tier, context));
}
