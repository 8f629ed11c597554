/**
 * Lists the names that programs may rely on, from the sources of any version.
 * released-interface.json holds them for release 0.1.0; record.ts records later releases.
 */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';

const productFolders = 'contracts,payloads,lib,client,activities,workflows,runners,cli,infra,lab';

/** No name in these files is sent, stored or printed, or the OpenAPI document already has it. */
const internalFiles = [
  'contracts/api/{requests,resources}.ts', 'contracts/cloud/{adapter,errors,traits}.ts',
  'contracts/{fault-points,foreign-errors,limits}.ts', 'contracts/input/problems.ts',
];

function textsOf(root: string, files: string, leftOut: readonly string[] = []): string[] {
  return globSync(files, { cwd: root, exclude: ['**/*.test.ts', '**/units.ts', ...leftOut] })
    .map((file) => readFileSync(join(root, file), 'utf8'));
}

const captures = (text: string, pattern: RegExp): string[] =>
  [...text.matchAll(pattern)].map((match) => match[1]!);

const matches = (root: string, files: string, pattern: RegExp): string[] =>
  textsOf(root, files).flatMap((text) => captures(text, pattern));

const commentsAndStrings = /\/\*[^]*?\*\/|\/\/ .*|'(?:\\.|[^'\n])*'|`[^`]*`/g;

/** The keys of the object literal whose opening brace precedes `text`. */
function keysOf(text: string): string[] {
  let depth = 0;
  let outermost = '';
  for (const letter of text) {
    if ('({['.includes(letter)) depth += 1;
    if (')}]'.includes(letter)) depth -= 1;
    if (depth < 0) break;
    if (depth === 0) outermost += letter;
  }
  return captures(outermost, /(?:^|,)\s*(\w+)/g);
}

export function zodFields(source: string): string[] {
  const text = source.replace(commentsAndStrings, '');
  const objects = [...text.matchAll(/\.(?:object|strictObject|looseObject|extend)\(\s*\{/g)];
  return [
    ...objects.flatMap((start) => keysOf(text.slice(start.index + start[0].length))),
    ...captures(text, /(\w+): z\./g),
  ];
}

const typeMember = /(?:readonly |^ {2})(\w+)\??[:(]/gm;
const exportedType = /^(export (?:interface|type) .*(?:\n[ }].*|\n$)*)/gm;

/** `Host runner: tls.caPath` and so on, from the page that is generated from the schemas. */
function configKeys(root: string): string[] {
  const sections = readFileSync(join(root, 'docs/reference/configuration.md'), 'utf8').split('\n## ');
  return sections.flatMap((section) =>
    captures(section, /^\| `([^`]+)`/gm).map((key) => `${section.split('\n')[0]}: ${key}`));
}

/** `vm list`, `vm list --json` and so on. */
function commandsOf(command: Command, parent = ''): string[] {
  return [command.name(), ...command.aliases()].flatMap((name) => {
    const path = `${parent} ${name}`.trim();
    const flags = command.options.flatMap(({ long, short }) => [long ?? [], short ?? []].flat());
    return [path, ...flags.map((flag) => `${path} ${flag}`),
      ...command.commands.flatMap((inner) => commandsOf(inner, path))];
  });
}

export async function describeInterface(root: string): Promise<Record<string, string[]>> {
  const load = (file: string) => import(join(root, file));
  const { failures } = await load('contracts/failures.ts');
  const { exitCodeOfFailure } = await load('cli/exit-codes.ts');
  const product = `{${productFolders}}/**/*.{ts,mjs}`;
  const lists = {
    commands: [
      ...commandsOf((await load('cli/program.ts')).describeProgram()),
      ...commandsOf((await load('runners/host/local-cli.ts')).hostProgram()),
    ],
    exitCodes: Object.keys(failures).map((code) => `${code} ${exitCodeOfFailure(code)}`),
    workflows: Object.keys(await load('workflows/index.ts')),
    patches: Object.values<string>((await load('workflows/patches.ts')).patches),
    /** JSON fields, activity names and message names. */
    contractMembers: textsOf(root, '{contracts,placement}/**/*.ts')
      .flatMap((text) => [...captures(text, typeMember), ...zodFields(text)]),
    contractStrings: matches(root, 'contracts/**/*.ts', /'([a-zA-Z][\w/-]*)'/g),
    configKeys: configKeys(root),
    metrics: matches(root, product, /['`](novacron_\w+)['`]/g),
    environment: matches(root, product, /\b(NOVACRON_[A-Z_]+)\b/g),
    scripts: Object.keys(JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')).scripts),
    unitPrograms: matches(root, 'infra/host/*.service', /(\/opt\/novacron\/(?!docs)\S+)/g),
  };
  return Object.fromEntries(Object.entries(lists)
    .map(([kind, names]) => [kind, [...new Set(names)].sort()]));
}

/** What a release promises: the lists without the names that only its own code sees. */
export async function publicInterface(root: string): Promise<Record<string, string[]>> {
  // commands.ts records the commands in more detail.
  const { commands: _, ...lists } = await describeInterface(root);
  const contracts = textsOf(root, 'contracts/**/*.ts', internalFiles).join('\n');
  const types = captures(contracts, exportedType).join('\n');
  const publicNames: Record<string, string[]> = {
    contractMembers: [...captures(types, typeMember), ...zodFields(contracts)],
    contractStrings: captures(contracts, /(?:[|:]| =) '([a-zA-Z][\w/-]*)'/g),
    environment: matches(root, '{README.md,docs/**/*.md}', /\b(NOVACRON_[A-Z_]+)\b/g),
  };
  return Object.fromEntries(Object.entries(lists).map(([kind, names]) =>
    [kind, names.filter((name) => publicNames[kind]?.includes(name) ?? true)]));
}
