/** `novacron project …` and `novacron template …`. */
import { dirname, resolve } from 'node:path';
import type { Command } from 'commander';
import { z } from 'zod';
import type { ResultOf } from '../../../client/definition.ts';
import {
  createProject, deleteProject, deleteTemplate, listProjects, listTemplates, setProject,
  setTemplate,
} from '../../../client/operations/projects.ts';
import type { Amounts, ProjectEntry } from '../../../contracts/api/project.ts';
import { countField, sizeField } from '../../../contracts/input/fields.ts';
import { checkInput } from '../../../contracts/input/problems.ts';
import { bytes, formatBytes, mib } from '../../../contracts/units.ts';
import { readInputFile, withAbsolutePaths } from '../../../lib/input-file.ts';
import { listOf, type Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { done, table, type CommandResult } from '../../output.ts';

const size = (value: number): string => formatBytes(bytes(value));
const countSchema = countField(0, 1e9, 10);
const sizeSchema = sizeField({ min: mib, example: '64GiB' });
const requirement = z.enum(['required', 'none'], '"required" or "none"');
/** Each quota's option, schema and format. */
const quotas = {
  vmCount: ['vms', countSchema, String], vcpuCount: ['vcpus', countSchema, String],
  memoryBytes: ['memory', sizeSchema, size], diskBytes: ['disk', sizeSchema, size],
} as const;
const quotaKeys = Object.keys(quotas) as (keyof Amounts)[];

type Options = Readonly<Record<string, string | undefined>>;
type Change = ResultOf<typeof setProject>;
const stored = (name: string, change: Change): CommandResult =>
  done(change, `${name}: ${change.changed ? 'stored' : 'unchanged'}`);
const deleted = (name: string, change: Change): CommandResult =>
  done(change, `${name}: ${change.changed ? 'deleted' : 'not found'}`);

/** The API replaces all settings, so a forgotten option must not lift a quota. */
function settingsOf(name: string, options: Options, old?: ProjectEntry) {
  const setting = <Value>(option: string, kept: Value, read: (text: string) => Value) => {
    const text = options[option];
    return text === undefined ? kept : text === 'none' ? undefined : read(text);
  };
  return {
    project: name, hosts: setting('hosts', old?.hosts, String),
    segments: setting('segments', old?.segments, listOf),
    templates: setting('templates', old?.templates, listOf),
    encrypted: options['encryption'] === undefined ? undefined : checkInput(
      { schema: requirement, value: options['encryption'], source: '--encryption' }) === 'required',
    quota: Object.fromEntries(quotaKeys.map((key) => {
      const [option, schema] = quotas[key];
      return [key, setting(option, old?.quota[key],
        (value) => checkInput({ schema, value, source: `--${option}` }))];
    })),
  };
}

async function set(context: Context, name: string, options: Options): Promise<CommandResult> {
  const old = (await listProjects.run(context, {})).find((one) => one.name === name);
  const result = stored(name, await setProject.run(context, settingsOf(name, options, old)));
  return old !== undefined ? result : { ...result, lines: [...result.lines,
    `its VMs are not isolated; see \`novacron firewall project ${name} --help\``] };
}

function list(projects: ResultOf<typeof listProjects>): CommandResult {
  return { exitCode: exitCodes.ok, fields: { projects }, lines: table(
    ['PROJECT', 'VMS', 'VCPUS', 'MEMORY', 'DISK', 'HOSTS', 'SEGMENTS', 'TEMPLATES'],
    projects.map(({ name, quota, usage, hosts = 'any', segments, templates }) => [
      name, ...quotaKeys.map((key) =>
        [usage[key], quota[key] ?? []].flat().map((value) => quotas[key][2](value)).join(' of ')),
      hosts, segments.join() || '-', templates.join() || '-',
    ])) };
}

const withSettings = (command: Command): Command => command
  .option('--vms <count>', 'quota; default: none')
  .option('--vcpus <count>', 'quota; default: none')
  .option('--memory <size>', 'quota; default: none')
  .option('--disk <size>', 'quota; default: none')
  .option('--hosts <label>', 'only hosts with this label, e.g. pool=shop; default: any')
  .option('--segments <names>', 'allowed network segments, comma-separated')
  .option('--encryption <rule>', 'required: its new VMs are encrypted; default: none')
  .option('--templates <names>', 'allowed templates, comma-separated');

export function addProjectCommands(program: Command, context: Context): void {
  const { offer, offerWith, world } = context;
  program.command('project').description('manage projects and their quotas');
  withSettings(offerWith(createProject, async (input, flags: Options) => stored(input.project,
    await createProject.run(context, { ...input, ...settingsOf(input.project, flags) }))));
  withSettings(offerWith(setProject, ({ project }, flags: Options) => set(context, project, flags)))
    .description('create or change a project; an option left out stays, and `none` removes one');
  offer(listProjects, list);
  offer(deleteProject, (change, { project }) => deleted(project, change));
  program.command('template').description('manage the VM templates of projects');
  offerWith(setTemplate, async ({ name }, { file }: { file: string }) => {
    const path = resolve(world.workingDirectory, file);
    const spec = withAbsolutePaths(readInputFile(path), dirname(path)) as object;
    return stored(name, await setTemplate.run(context, { name, spec }));
  });
  offer(listTemplates, (templates) => done({ templates }, ...table(['TEMPLATE', 'VCPUS', 'MEMORY'],
    templates.map((one) => [one.name, String(one.vcpuCount), size(one.memoryBytes)]))));
  offer(deleteTemplate, (change, { name }) => deleted(name, change));
}
