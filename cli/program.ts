/**
 * The command tree of `novacron` and one run of it: parse, act, print, return the exit code. The
 * commands are in commands/; all I/O goes through `World`.
 */
import { Command, CommanderError } from 'commander';
import type { Backend } from '../client/backend.ts';
import { failureOfError } from '../client/failure-of-error.ts';
import { functionRules, optionRules, valueWarnings } from '../client/input/value-warnings.ts';
import { createClient } from '../client/novacron.ts';
import { failureReport, type FailureReport } from '../contracts/failures.ts';
import { version } from '../lib/installation.ts';
import { addAuditCommands } from './commands/api/audit.ts';
import { withAudit } from './commands/api/command-trail.ts';
import { addLoginCommands } from './commands/api/login.ts';
import { addProjectCommands } from './commands/api/project.ts';
import { addSessionCommands } from './commands/api/session.ts';
import { addProposalCommands } from './commands/api/proposal.ts';
import { addTaskCommands } from './commands/api/task.ts';
import { addTokenCommands } from './commands/api/token.ts';
import { addApplyCommands } from './commands/apply/apply.ts';
import { addCatalogueCommands } from './commands/apply/catalogue.ts';
import { addBackupCommands } from './commands/backup.ts';
import { addCertCommands } from './commands/cert.ts';
import { addChildCommands, childPrograms } from './commands/children.ts';
import { addCloudCommands } from './commands/cloud/cloud.ts';
import { addClusterCommands } from './commands/cluster.ts';
import { addControlCommands } from './commands/control/control.ts';
import { addCompletionCommands } from './commands/completion.ts';
import { addDnsCommands } from './commands/dns/dns.ts';
import { addPoolCommands } from './commands/pools/pool.ts';
import { addFirewallCommands } from './commands/firewall/firewall.ts';
import { addEmailCommands } from './commands/monitoring/email.ts';
import { addUsageCommands } from './commands/monitoring/usage.ts';
import { addEdgeCommands } from './commands/edge/edge.ts';
import { addEvacuationCommands } from './commands/evacuation.ts';
import { addFailoverCommand } from './commands/failover.ts';
import { addFunctionCommands } from './commands/functions/function.ts';
import { addGroupCommands } from './commands/group.ts';
import { addImageCommands } from './commands/guest/image.ts';
import { addExperimentCommands } from './commands/health/experiment.ts';
import { addHealthCommand } from './commands/health/health.ts';
import { addIncidentCommands } from './commands/health/incident.ts';
import { addHostCommands } from './commands/host.ts';
import { addMigrateCommand } from './commands/migrate.ts';
import { addMigrationCommands } from './commands/migration.ts';
import { addOwnerCommand } from './commands/owner.ts';
import { addPlaceCommand } from './commands/placement/place.ts';
import { addRebalanceCommand } from './commands/placement/rebalance.ts';
import { addFilesCommands } from './commands/recovery/files.ts';
import { addProtectCommands } from './commands/recovery/protect.ts';
import { addRecoverCommands } from './commands/recovery/recover.ts';
import { addRepositoryCommands } from './commands/recovery/repository.ts';
import { addModelCommands } from './commands/report/model.ts';
import { addReportCommands } from './commands/report/report.ts';
import { addDrillCommands } from './commands/recovery/drill.ts';
import { addRestoreCommand } from './commands/recovery/restore.ts';
import { addFlagCommands } from './commands/rollout/flag.ts';
import { addRolloutCommands } from './commands/rollout/rollout.ts';
import { addUpgradeCommand } from './commands/rollout/upgrade.ts';
import { addScheduleCommands } from './commands/schedule.ts';
import { addServerlessCommands } from './commands/serverless/serverless.ts';
import { addSiteCommands } from './commands/site.ts';
import { addStatusCommand } from './commands/status.ts';
import { addTemporalCommands } from './commands/temporal.ts';
import { addVmCommands } from './commands/vm.ts';
import { addWhyCommand } from './commands/why.ts';
import type { Context, World } from './context.ts';
import { exitCodeOfFailure, exitCodes } from './exit-codes.ts';
import { groupCommands } from './help-groups.ts';
import { waitsOf } from './interruption.ts';
import { flagName, offersOf } from './offer.ts';
import { failureLines, printable, printResult, withCommandName } from './output.ts';
import type { CommandResult } from './output.ts';

/** A command's path from the root, such as 'vm list'. */
function pathOf(command: Command): string {
  const names: string[] = [];
  for (let one: Command | null = command; one?.parent; one = one.parent) names.unshift(one.name());
  return names.join(' ');
}

function warningsOf(command: Command): string[] {
  const rules = command.parent?.name() === 'function' ? functionRules : optionRules;
  return [
    ...valueWarnings(command.opts(), rules).map((text) => text.replace(/^\w+/, flagName)),
    ...command.registeredArguments.flatMap((argument, at) =>
      valueWarnings(command.args[at], rules, argument.name())),
  ];
}

/** A plan can have the same mistake in each of 1,000 VMs. */
const warningCountMax = 10;

const warnerOf = (world: World) => (warnings: readonly string[]): void => {
  const more = warnings.length - warningCountMax;
  for (const text of warnings.slice(0, warningCountMax)) {
    world.stderr.write(`warning: ${printable(text)}\n`);
  }
  if (more > 0) world.stderr.write(`warning: and ${more} more\n`);
};

interface Run {
  result: CommandResult | null;
  command: string;
  /** Exit code of a child program, which prints its own result. */
  childCode: number | null;
}

const rootCommand = (): Command => new Command('novacron')
  .description('Runs virtual machines, migrates them live, and recovers them after a disaster.')
  .version(version, '-V, --version', 'print the version')
  .option('--json', 'print the result as one JSON object, the last line of stdout')
  .option('--config <file>', 'configuration file; default: NOVACRON_CONFIG, '
    + '~/.config/novacron/config.json, your login, /etc/novacron/operator.json, then the demo\'s')
  .enablePositionalOptions(false)
  .showSuggestionAfterError();

/** Builds the tree. `run` collects the result of the chosen command. */
function buildTree({ world, run, backend }: { world: World; run: Run; backend: Backend }): Command {
  const program = rootCommand();
  const client = createClient({ world, backend, optionName: flagName, warn: warnerOf(world) });
  const act: Context['act'] = (command, action) => command.action(async (...args: unknown[]) => {
    run.command = pathOf(command);
    client.warn?.(warningsOf(command));
    // Commander's last argument is the command itself, which actions do not take.
    run.result = await withAudit({ backend, world }, run.command, command,
      async () => action(...args.slice(0, -1) as Parameters<typeof action>));
  });
  const untilInterrupted = waitsOf(world);
  const terminal = { workingDirectory: world.workingDirectory, untilInterrupted };
  const context: Context = {
    ...client, ...offersOf(program, client, terminal, act), world, act, untilInterrupted,
    json: () => program.opts<{ json?: boolean }>().json === true,
  };
  addClusterCommands(program, context);
  addUpgradeCommand(program, context);
  addControlCommands(program, context);
  addStatusCommand(context);
  addBackupCommands(program, context);
  addHostCommands(program, context);
  addEdgeCommands(program, context);
  addVmCommands(program, context);
  addImageCommands(program, context);
  addApplyCommands(program, context);
  addCatalogueCommands(program, context);
  addMigrateCommand(context);
  addMigrationCommands(program, context);
  addEvacuationCommands(program, context);
  addRolloutCommands(program, context);
  addFlagCommands(program, context);
  addRestoreCommand(context);
  addFilesCommands(program, context);
  addDrillCommands(program, context);
  addCloudCommands(program, context, (code) => { run.childCode = code; });
  addScheduleCommands(program, context);
  addProtectCommands(context);
  addRepositoryCommands(program, context);
  addRecoverCommands(context);
  addDnsCommands(program, context);
  addPoolCommands(program, context);
  addFirewallCommands(program, context);
  addFailoverCommand(context);
  addOwnerCommand(context);
  addPlaceCommand(context);
  addRebalanceCommand(context);
  addReportCommands(program, context);
  addModelCommands(program, context);
  addUsageCommands(context);
  addHealthCommand(context);
  addIncidentCommands(program, context);
  addExperimentCommands(program, context);
  addEmailCommands(program, context);
  addFunctionCommands(program, context);
  addServerlessCommands(program, context);
  addGroupCommands(program, context);
  addTemporalCommands(program, context);
  addSiteCommands(program, context);
  addWhyCommand(context);
  addChildCommands({ program, context, onExit: (code) => { run.childCode = code; } });
  addAccessCommands(program, context);
  addCompletionCommands(program, context);
  return groupCommands(program);
}

function addAccessCommands(program: Command, context: Context): void {
  addLoginCommands(program, context);
  addTokenCommands(program, context);
  addSessionCommands(program, context);
  addProjectCommands(program, context);
  addTaskCommands(program, context);
  addProposalCommands(program, context);
  addAuditCommands(program, context);
  addCertCommands(program, context);
}

/** The tree without I/O, for the reference and completion. Its actions must not be run. */
export const describeProgram = (): Command => buildTree({
  world: {} as World, backend: {} as Backend, run: { result: null, command: '', childCode: null },
});

const placesOf = (world: World, flag: string | null) => ({ flag, environment: world.environment,
  workingDirectory: world.workingDirectory });

/** Reads --config early, because the backend is created before Commander parses. */
function configFlag(argv: readonly string[]): string | null {
  const at = argv.findIndex((word) => word === '--config' || word.startsWith('--config='));
  const word = at < 0 ? undefined : argv[at];
  return word === undefined ? null : word.includes('=') ? word.slice(word.indexOf('=') + 1)
    : argv[at + 1] ?? null;
}

function prepare(command: Command, world: World): void {
  command.exitOverride().configureOutput({
    writeOut: (text) => world.stdout.write(text),
    writeErr: (text) => world.stderr.write(text),
  });
  for (const one of command.commands) prepare(one, world);
}

function reportFailure(
  { world, json, command, failure, isPrinted }: {
    world: World; json: boolean; command: string; failure: FailureReport; isPrinted: boolean;
  },
): number {
  const exitCode = exitCodeOfFailure(failure.code);
  if (!isPrinted) world.stderr.write(`${failureLines(failure).map(printable).join('\n')}\n`);
  if (json) {
    printResult({ command, json, stdout: world.stdout,
      result: { exitCode, fields: { failure }, lines: [] } });
  }
  return exitCode;
}

/** Makes hints name the command of this installation. Output for programs stays as it is. */
function withWorkingHints(world: World, isStdoutForPrograms: boolean): World {
  if (world.commandName === 'novacron') return world;
  const hints = { commandName: world.commandName,
    subcommands: describeProgram().commands.map((command) => command.name()) };
  // Inherits from `world`, because copying would read its getters.
  return Object.create(world, {
    stdout: { value: isStdoutForPrograms ? world.stdout : withCommandName(world.stdout, hints) },
    stderr: { value: withCommandName(world.stderr, hints) },
  }) as World;
}

/** Runs one command line and returns its exit code. All output goes to `world`. */
export async function runCommandLine(
  { argv, world: given }: { readonly argv: readonly string[]; readonly world: World },
): Promise<number> {
  const json = argv.includes('--json');
  const world = withWorkingHints(given, json || /^(completion|schema)$/.test(argv[0] ?? ''));
  const run: Run = { result: null, command: '', childCode: null };
  const backend = world.openBackend(placesOf(world, configFlag(argv)));
  const program = buildTree({ world, run, backend });
  prepare(program, world);
  const child = argv.findIndex((word) => Object.hasOwn(childPrograms, word));
  try {
    await program.parseAsync([...argv], { from: 'user' });
    if (run.childCode !== null) return run.childCode;
    if (run.result === null) return exitCodes.ok;
    printResult({ result: run.result, command: run.command, json, stdout: world.stdout });
    return run.result.exitCode;
  } catch (error) {
    if (error instanceof CommanderError) {
      const asked = error.code === 'commander.helpDisplayed' || error.code === 'commander.version'
        || (error.code === 'commander.help' && error.exitCode === 0);
      if (asked) return exitCodes.ok;
      const detail = error.message.replace(/^error: /, '');
      const failure = failureReport('input/invalid',
        detail === '(outputHelp)' ? 'a command is missing' : detail);
      return reportFailure({ world, json: json && child < 0, command: run.command, failure,
        isPrinted: true });
    }
    return reportFailure({ world, json, command: run.command, failure: failureOfError(error),
      isPrinted: false });
  } finally {
    await backend.close().catch(() => undefined);
  }
}
