/** What the manual tells an operator to run or to open is in the package. */
import { existsSync, globSync, readFileSync } from 'node:fs';
import { join, matchesGlob, relative } from 'node:path';
import type { Command } from 'commander';
import { expect, it } from 'vitest';
import { describeProgram } from '../cli/program.ts';
import { assets, commands } from '../infra/package/tree.ts';
import { temporalFiles, temporalFolder } from '../infra/temporal/programs.ts';
import { installationRoot } from '../lib/installation.ts';
import { hostProgram } from '../runners/host/local-cli.ts';
import { ledgerProgram } from '../runners/ledger/main.ts';

const read = (path: string): string => readFileSync(join(installationRoot, path), 'utf8');
const pages = globSync(['README.md', 'SECURITY.md', 'docs/tutorial.md', 'docs/{guides,operations}/*.md'],
  { cwd: installationRoot });
const programs = [describeProgram(), hostProgram(), ledgerProgram()];

/** Commands of shell blocks and after prompts, and spans of code in the prose, without comments or `sudo`. */
function commandsIn(page: string): { line: string; isBlock: boolean }[] {
  const prompted = page.matchAll(/^ *(?:\$|h\d#) (novacron[ -](?:.*\\\n)*.*)/gm);
  const blocks = [...page.matchAll(/^ *```(?:sh|bash).*\n([^]*?)^ *```/gm), ...prompted]
    .flatMap(([, text = '']) => text.replaceAll('\\\n', '').split('\n'));
  const spans = [...page.replaceAll(/^ *```[^]*?^ *```/gm, '').matchAll(/`([^`]+)`/g)].map(([, text = '']) => text);
  return [...blocks, ...spans].flatMap((text, index) =>
    text.replaceAll(/'[^']*'|"[^"]*"/g, 'TEXT').replace(/(^|\s)#.*/, '').split(/&&| \| |;|\$\(|\)/)
      .map((line) => ({ line: line.trim().replace(/^sudo /, ''), isBlock: index < blocks.length })));
}

function unknownWord(program: Command, words: readonly string[]): string | undefined {
  const path = [program];
  for (const [index, word] of words.entries()) {
    const command = path.at(-1)!;
    const options = path.flatMap((one) => one.options);
    // These pass their arguments on to another program.
    if (word === '--' || command.registeredArguments[0]?.name() === 'arguments') return undefined;
    if (word.startsWith('--')) {
      if (word !== '--help' && !options.some(({ long }) => long === word.split('=')[0])) return word;
    } else if (command.commands.length > 0 && /^[a-z][a-z-]*$/.test(word)
      && !options.some(({ long, required }) => required && long === words[index - 1])) {
      const next = command.commands.find((one) => [one.name(), ...one.aliases()].includes(word))
        ?? command.commands.find((one) => one.name() === (command as any)._defaultCommandName);
      if (next === undefined) return command.registeredArguments.length > 0 ? undefined : word;
      path.push(next);
    }
  }
  return undefined;
}

const built = ['node_modules/.bin/node', 'schemas/NAME.json', 'sbom.cdx.json', 'native/target/release/novacron-guard', ...Object.keys(commands).map((name) => `bin/${name}`),
  ...Object.values(temporalFiles).map((file) => join('temporal', relative(temporalFolder, file)))];
const isPackaged = (path: string): boolean => built.includes(path)
  || (path.endsWith('.js') && existsSync(join(installationRoot, path.replace(/js$/, 'ts'))))
  || (existsSync(join(installationRoot, path))
    && assets.some((pattern) => matchesGlob(path, pattern) || pattern.startsWith(`${path}/`)));

function problemsOf(page: string): string[] {
  const paths = [...page.matchAll(/\/opt\/novacron\/([\w./@-]*[\w@])(?![\w./@-]*[{*])/g)]
    .filter(([, path = '']) => !isPackaged(path)).map(([path]) => `${path} is not in the package`);
  return [...paths, ...commandsIn(page).flatMap(({ line, isBlock }) => {
    const [first = '', ...words] = line.split(/\s+/);
    if (/(^|\/)node$/.test(first) && words.some((word) => word.endsWith('.ts'))) return [`${line}: a package has no TypeScript`];
    const inCheckout = words.find((word) => /^(infra|runners|examples|training|native)\//.test(word));
    if (isBlock && inCheckout !== undefined) return [`${line}: ${inCheckout} is a path of the checkout`];
    const program = programs.find((one) => one.name() === first);
    if (program === undefined) return isBlock && first.startsWith('novacron') && !(first in commands) ? [`${line}: no such program`] : [];
    const word = unknownWord(program, words);
    return word === undefined ? [] : [`${line}: ${word} is unknown`];
  })];
}

it('installs each program that is checked here', () => {
  const names = [...programs.map((program) => program.name()), 'novacron-relay'];
  expect(Object.keys(commands)).toEqual(names);
  expect(Object.keys(JSON.parse(read('package.json')).bin)).toEqual(names);
});

it('names only commands, options and files that the package has', () => {
  expect(pages.flatMap((path) => problemsOf(read(path)).map((problem) => `${path}: ${problem}`))).toEqual([]);
});

it('finds each kind of mistake', () => {
  expect(problemsOf([
    'See `novacron vm gone`, `novacron-host list --gone` and /opt/novacron/infra/temporal/prepare.ts.', '```sh',
    'cd /tmp && node runners/ledger/main.ts dump', 'helm install x infra/helm/novacron', 'novacron-gone',
    'sudo novacron vm list --json | jq . # --fine', 'cat /opt/novacron/infra/host/60-novacron.conf', '```',
    '```console', '$ novacron vm lost', 'novacron: output', '```',
  ].join('\n')).map((problem) => problem.replace(/.*: /, ''))).toEqual([
    '/opt/novacron/infra/temporal/prepare.ts is not in the package', 'a package has no TypeScript',
    'infra/helm/novacron is a path of the checkout', 'no such program', 'lost is unknown',
    'gone is unknown', '--gone is unknown',
  ]);
});
