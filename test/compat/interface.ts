/**
 * Lists the names that programs may rely on, from the sources of any version.
 * `node test/compat/interface.ts CHECKOUT` prints them; released-interface.json is its output for
 * the release.
 */
import { globSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Command } from 'commander';

const productFolders = 'contracts,payloads,lib,client,activities,workflows,runners,cli,infra,lab';

function matches(root: string, files: string, pattern: RegExp): string[] {
  return globSync(files, { cwd: root, exclude: ['**/*.test.ts', '**/units.ts'] }).flatMap((file) =>
    [...readFileSync(join(root, file), 'utf8').matchAll(pattern)].map((match) => match[1]!));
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
    contractMembers: matches(root, '{contracts,placement}/**/*.ts', /(?:readonly |^ {2})(\w+)\??[:(]/gm),
    contractStrings: matches(root, 'contracts/**/*.ts', /(?:[=|:] )'([a-zA-Z][\w/-]*)'/g),
    metrics: matches(root, product, /['`](novacron_\w+)['`]/g),
    environment: matches(root, product, /\b(NOVACRON_[A-Z_]+)\b/g),
    scripts: Object.keys(JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')).scripts),
    unitPrograms: matches(root, 'infra/host/*.service', /(\/opt\/novacron\/(?!docs)\S+)/g),
  };
  return Object.fromEntries(Object.entries(lists)
    .map(([kind, names]) => [kind, [...new Set(names)].sort()]));
}

if (import.meta.main) {
  console.log(JSON.stringify(await describeInterface(resolve(process.argv[2]!)), null, 1));
}
