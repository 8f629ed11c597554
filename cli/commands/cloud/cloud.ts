/** `novacron cloud …`: cloud accounts, the cloud worker, and the VMs and resources in clouds. */
import type { Command } from 'commander';
import { formatCost } from '../../../contracts/cloud/cost.ts';
import { failureReport } from '../../../contracts/failures.ts';
import { formatMillis } from '../../../contracts/units.ts';
import { listOf } from '../../context.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { table } from '../../output.ts';
import type { CommandResult } from '../../output.ts';
import { addStandbyCommands } from './standby.ts';

const done = (fields: CommandResult['fields'], ...lines: string[]): CommandResult =>
  ({ exitCode: exitCodes.ok, fields, lines });

async function list({ client }: Context): Promise<CommandResult> {
  const clouds = await client.clouds.list();
  return done({ clouds }, ...(clouds.length === 0 ? ['no clouds; see novacron cloud add --help']
    : table(['CLOUD', 'VMS', 'SUBNET'], clouds.map(({ cloud, config, vms }) => [
      cloud, vms.map(({ vm, instance }) => `${vm} (${instance})`).join(', ') || '-',
      config?.subnet ?? '(not added on this machine)']))));
}

async function check({ client }: Context, cloud: string): Promise<CommandResult> {
  const { findings, policy } = await client.clouds.check(cloud);
  const problems = findings.map(({ kind, detail }) => failureReport(`cloud/${kind}`, detail));
  return {
    exitCode: problems.length === 0 ? exitCodes.ok : exitCodes.refused,
    fields: { cloud, problems, policy },
    lines: [
      'the minimal policy:', ...JSON.stringify(policy, null, 2).split('\n'), '',
      ...(problems.length === 0 ? [`${cloud} is ready; nothing was created`]
        : problems.flatMap(({ code, detail, remedy }) => [`${code}: ${detail}`, `  ${remedy}`])),
    ],
  };
}

async function sweep(
  { client }: Context, cloud: string, options: { dryRun?: boolean; run?: string },
): Promise<CommandResult> {
  const { runs, undone } = await client.clouds.sweep(cloud, options);
  const was = options.dryRun === true ? 'would be' : 'was';
  return done({ cloud, runs, undone },
    ...undone.map((vm) => `the abandoned move of ${vm} ${was} undone`),
    ...(runs.length === 0 ? [`${options.run ?? 'NovaCron'} has nothing in ${cloud}`] : []),
    ...runs.flatMap(({ run, resources, keptFor }) => [
      `${run} ${keptFor === null ? `${was} deleted` : `is kept for ${keptFor}`}`,
      ...resources.map(({ kind, id }) => `  ${kind} ${id}`)]));
}

async function verify(
  { client, world }: Context, cloud: string, options: { maxCost: string },
): Promise<CommandResult> {
  world.stderr.write(`verifying ${cloud}: this boots a small VM and takes several minutes\n`);
  const result = await client.clouds.verify(cloud, options);
  return {
    exitCode: result.passed ? exitCodes.ok : exitCodes.moveFailed, fields: { cloud, ...result },
    lines: [
      ...table(['STEP', 'RESULT', 'TIME', 'DETAIL'], result.steps.map((step) => [
        step.name, step.passed ? 'passed' : 'FAILED', formatMillis(step.durationMs), step.detail])),
      `${cloud} ${result.passed ? 'passed' : 'failed'} on ${result.instanceType}; cost at most ${
        formatCost(result.cost)}`,
    ],
  };
}

async function prepare({ client }: Context, vm: string): Promise<CommandResult> {
  const { problems } = await client.clouds.prepare(vm);
  return {
    exitCode: Object.values(problems).flat().length === 0 ? exitCodes.ok : exitCodes.moveFailed,
    fields: { vm, problems },
    lines: Object.entries(problems).map(([name, left]) => `${name}: ${left.join('; ') || 'ready'}`),
  };
}

const withSettings = (command: Command): Command => command
  .requiredOption('--subnet <id>', 'the subnet that VMs move into')
  .option('--profile <name>', 'AWS: profile of the AWS CLI')
  .option('--security-groups <ids>', 'AWS: groups of a healthy VM, separated by commas', listOf)
  .option('--subscription <id>', 'Azure: the subscription')
  .option('--resource-group <name>', 'Azure: an existing resource group')
  .option('--storage-account <name>', 'Azure: an existing storage account, for uploads')
  .option('--security-group <id>', 'Azure: network security group of a healthy VM')
  .option('--project <id>', 'GCP: the project')
  .option('--zone <name>', 'GCP: a zone of the region')
  .option('--bucket <name>', 'GCP: an existing bucket, for uploads and exports')
  .option('--network-tags <tags>', 'GCP: tags of a healthy VM, separated by commas', listOf)
  .option('--owner <name>', 'tag of all resources; clusters that share an account need their own')
  .option('--credentials-file <file>', 'use this file in place of the provider\'s usual sign-in')
  .option('--endpoint <url>', 'use this API address; needs --credentials-file')
  .option('--ca-file <file>', 'Azure: the authority that signed the endpoint\'s certificate');

export function addCloudCommands(
  program: Command, context: Context, onExit: (code: number) => void,
): void {
  const { act, client: { clouds } } = context;
  const group = program.command('cloud').description('manage AWS, Azure and GCP as places for VMs');
  act(withSettings(group.command('add <cloud>')
    .description('add or change a cloud, such as aws:eu-west-1; run it where the worker runs')),
  async (cloud: string, settings: Record<string, unknown>) => {
    const file = await clouds.add(cloud, settings);
    return done({ cloud, file }, `wrote ${file}`, `  test it with: novacron cloud check ${cloud}`);
  });
  act(group.command('remove <cloud>').description('forget a cloud that has no VMs'),
    async (cloud: string) => {
      await clouds.remove(cloud);
      return done({ cloud }, `${cloud} is removed`);
    });
  act(group.command('list').description('list clouds and their VMs'), () => list(context));
  group.command('worker').description('run the cloud worker, signed in as this user')
    .action(async () => {
      const { config } = program.opts<{ config?: string }>();
      onExit(await context.world.runProgram({
        script: 'runners/cloud/main.ts', argv: config === undefined ? [] : ['--config', config] }));
    });
  act(group.command('check <cloud>')
    .description('test sign-in, region, rights and quota, and print the minimal policy'),
  (cloud: string) => check(context, cloud));
  act(group.command('verify <cloud>').description('run the conformance suite on your account')
    .requiredOption('--max-cost <dollars>', 'refuse a higher or unknown cost; none for no limit'),
  (cloud: string, options: { maxCost: string }) => verify(context, cloud, options));
  act(group.command('sweep <cloud>').description('delete what NovaCron created and nothing uses')
    .option('--dry-run', 'only list it')
    .option('--run <name>', 'only this run, even if it has a VM that the ledger does not know'),
  (cloud: string, options: { dryRun?: boolean; run?: string }) => sweep(context, cloud, options));
  act(group.command('prepare <vm>').description('change a guest so that it boots in every cloud'),
    (vm: string) => prepare(context, vm));
  addStandbyCommands(group, context);
  act(group.command('adopt <cloud> <instance>').description('manage an existing cloud VM')
    .requiredOption('--as <vm>', 'its name in NovaCron')
    .option('--segment <name>', 'its network on a host; default: the only one'),
  async (cloud: string, id: string, options: { as: string; segment?: string }) => {
    const { instance } = await clouds.adopt(cloud, id, options);
    return done({ vm: options.as, cloud, instance },
      `${options.as} is ${instance.id} in ${cloud}: ${instance.instanceType}, ${instance.power}`);
  });
  act(group.command('release <vm>').description('stop managing a cloud VM, and leave it running'),
    async (vm: string) => {
      const { cloud, instance, run } = await clouds.release(vm);
      return done({ vm, cloud, instance, run }, `${instance} stays in ${cloud} and is still billed`,
        ...(run === null ? [] : [`  to delete it: novacron cloud sweep ${cloud} --run ${run}`]));
    });
}
