/** `novacron project …` and `novacron template …`. */
import { dirname, resolve } from 'node:path';
import type { Command } from 'commander';
import type { Amounts, ProjectEntry } from '../../../contracts/api/project.ts';
import { countField, sizeField } from '../../../contracts/input/fields.ts';
import { checkInput } from '../../../contracts/input/problems.ts';
import { bytes, formatBytes, mib } from '../../../contracts/units.ts';
import { readInputFile, withAbsolutePaths } from '../../../lib/input-file.ts';
import { listOf } from '../../context.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { table } from '../../output.ts';
import type { CommandResult } from '../../output.ts';
import { apiOf } from './caller.ts';

const size = (value: number): string => formatBytes(bytes(value));
const countSchema = countField(0, 1e9, 10);
const sizeSchema = sizeField({ min: mib, example: '64GiB' });
/** Each quota's option, schema and format. */
const quotas = {
  vmCount: ['vms', countSchema, String], vcpuCount: ['vcpus', countSchema, String],
  memoryBytes: ['memory', sizeSchema, size], diskBytes: ['disk', sizeSchema, size],
} as const;
const quotaKeys = Object.keys(quotas) as (keyof Amounts)[];

async function change(
  context: Context, route: string, name: string, body?: object,
): Promise<CommandResult> {
  const fields = await (await apiOf(context))
    .call<{ changed: boolean }>(`${route}/${encodeURIComponent(name)}`, body);
  const done = fields.changed ? body ? 'stored' : 'deleted' : body ? 'unchanged' : 'not found';
  return { exitCode: exitCodes.ok, fields, lines: [`${name}: ${done}`] };
}

/** The API replaces all settings, so a forgotten option must not lift a quota. */
async function setProject(
  context: Context, name: string, options: Readonly<Record<string, string | undefined>>,
): Promise<CommandResult> {
  const setting = <Value>(option: string, kept: Value, read: (text: string) => Value) => {
    const text = options[option];
    return text === undefined ? kept : text === 'none' ? undefined : read(text);
  };
  const old = (await (await apiOf(context)).list<ProjectEntry>('/v1/projects'))
    .find((one) => one.name === name);
  return change(context, 'PUT /v1/projects', name, {
    hosts: setting('hosts', old?.hosts, String),
    segments: setting('segments', old?.segments, listOf),
    templates: setting('templates', old?.templates, listOf),
    quota: Object.fromEntries(quotaKeys.map((key) => {
      const [option, schema] = quotas[key];
      return [key, setting(option, old?.quota[key],
        (value) => checkInput({ schema, value, source: `--${option}` }))];
    })),
  });
}

async function listProjects(context: Context): Promise<CommandResult> {
  const projects =
    await (await apiOf(context)).list<ProjectEntry & { usage: Amounts }>('/v1/projects');
  return { exitCode: exitCodes.ok, fields: { projects }, lines: table(
    ['PROJECT', 'VMS', 'VCPUS', 'MEMORY', 'DISK', 'HOSTS', 'SEGMENTS', 'TEMPLATES'],
    projects.map(({ name, quota, usage, hosts = 'any', segments, templates }) => [
      name, ...quotaKeys.map((key) =>
        [usage[key], quota[key] ?? []].flat().map((value) => quotas[key][2](value)).join(' of ')),
      hosts, segments.join() || '-', templates.join() || '-',
    ])) };
}

export function addProjectCommands(program: Command, context: Context): void {
  const { act, world } = context;
  const project = program.command('project').description('manage projects and their quotas');
  act(project.command('set <name>')
    .description('create or change a project; an option left out stays, and `none` removes one')
    .option('--vms <count>', 'quota; default: none')
    .option('--vcpus <count>', 'quota; default: none')
    .option('--memory <size>', 'quota; default: none')
    .option('--disk <size>', 'quota; default: none')
    .option('--hosts <label>', 'only hosts with this label, e.g. pool=shop; default: any')
    .option('--segments <names>', 'allowed network segments, comma-separated')
    .option('--templates <names>', 'allowed templates, comma-separated'),
  (name: string, options: Record<string, string>) => setProject(context, name, options));
  act(project.command('list').description('list projects with their usage'),
    () => listProjects(context));
  act(project.command('delete <name>').description('delete an empty project and its tokens'),
    (name: string) => change(context, 'DELETE /v1/projects', name));
  const template = program.command('template').description('manage the VM templates of projects');
  act(template.command('set <name> <spec>').description('store a VM spec as a template'),
    (name: string, file: string) => {
      const path = resolve(world.workingDirectory, file);
      const spec = withAbsolutePaths(readInputFile(path), dirname(path));
      return change(context, 'PUT /v1/templates', name, { spec });
    });
  act(template.command('list').description('list templates'), async () => {
    const templates = await (await apiOf(context))
      .list<{ name: string; vcpuCount: number; memoryBytes: number }>('/v1/templates');
    return { exitCode: exitCodes.ok, fields: { templates }, lines: table(
      ['TEMPLATE', 'VCPUS', 'MEMORY'],
      templates.map((one) => [one.name, String(one.vcpuCount), size(one.memoryBytes)])) };
  });
  act(template.command('delete <name>').description('delete a template; its VMs stay'),
    (name: string) => change(context, 'DELETE /v1/templates', name));
}
