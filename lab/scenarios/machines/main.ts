/**
 * `--scenario machines`: installs the package on two Debian machines under systemd and types the
 * README's commands, while a client outside writes to the VM.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { vmName } from '../../../contracts/identity.ts';
import type { VmSpec } from '../../../contracts/runner.ts';
import type { OutsideClient } from '../../client/outside-client.ts';
import { runCommand } from '../../command.ts';
import { sshCommand } from '../../debian-guest/spec.ts';
import { Watch } from '../../faults/watch.ts';
import { FastTier } from '../../machines/fast-tier.ts';
import { readRunInTemporalUi } from '../../machines/temporal-ui.ts';
import type { ScenarioContext, ScenarioResult } from '../scenario.ts';
import { readmeCommands } from './manual.ts';
import type { ManualCommand } from './manual.ts';
import { bringDeb, bringFiles, readersMachines, Terminal } from './reader.ts';
import type { Guest, Tell } from './reader.ts';

/** As the README names it. */
const vm = vmName('web');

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
  /** Null for the small guest, which has no login prompt for a drill to wait for. */
  readonly drillPassed: boolean | null;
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
  tier: FastTier, client: OutsideClient, type: () => Promise<unknown>,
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

/** Types the commands of `readme`, and checks the cluster and the VM that they leave. */
export async function followReadme(
  tier: FastTier, readme: readonly ManualCommand[], guest: Guest, tell: Tell,
): Promise<MachinesResult> {
  await bringFiles(tier, guest, tell);
  const terminal = new Terminal(tier, tell);
  const { commands = [], drills = [] } = Object.groupBy(readme,
    ({ text }) => text.startsWith('novacron drill') ? 'drills' : 'commands');
  const migrateAt = commands.findIndex(({ text }) => text.startsWith('novacron migrate'));
  await terminal.type(commands.slice(0, migrateAt));
  tell('waiting for the guest to get an address and start Redis');
  const client = await tier.outsideClient();
  const seen = await underLoad(tier, client, () => terminal.type(commands.slice(migrateAt)))
    .finally(() => client.close());
  const loggedIn = guest === 'small' ? null
    : (await runCommand([...sshCommand(tier.lab, await tier.guestAddress()), 'hostname']))
      .trim() === vm;
  const drillPassed = guest === 'small' ? null
    : /\bpassed\b/i.test(await terminal.type(drills));
  const isHealthy = (await tier.machine(1).attempt('novacron status')).code === 0;
  tell("reading the migration in Temporal's UI, from another computer");
  const temporalUiReadable = await isReadable(tier, terminal);
  const failedUnits = (await Promise.all(tier.machines.map(async (machine) =>
    [...new Set([...await machine.failedUnits(), ...await machine.restartedUnits()])]
      .map((unit) => `${machine.name}: ${unit}`)))).flat();
  const isRight = seen.ackedWrites > 0 && seen.lostWrites === 0 && seen.runningCopiesMax === 1
    && failedUnits.length === 0 && temporalUiReadable && isHealthy && loggedIn !== false
    && drillPassed !== false;
  return {
    outcome: isRight ? 'completed' : 'failed',
    commands: commands.filter(({ text }) => text.startsWith('novacron ')).length,
    ...seen, failedUnits, temporalUiReadable, isHealthy, loggedIn, drillPassed,
  };
}

export async function run({ options, tell }: ScenarioContext): Promise<MachinesResult> {
  tell('booting two Debian 13 machines');
  return FastTier.during(readersMachines, async (tier) => {
    await bringDeb(tier, tell);
    return followReadme(tier, readmeCommands(), options.guest, tell);
  });
}
