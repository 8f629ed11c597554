/** The commands of the README and the manual, as they are written there. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import { installationRoot } from '../../../lib/installation.ts';

export interface ManualCommand {
  readonly text: string;
  /** Numbers of the hosts on which it is typed. */
  readonly hosts: readonly number[];
}

function blocksOf(page: string, language: string): string[] {
  const text = readFileSync(join(installationRoot, page), 'utf8');
  return [...text.matchAll(/^```(\w+)\n([^]*?)^```$/gm)]
    .filter(([, name]) => name === language).map(([, , lines = '']) => lines);
}

/** A command's comment says where it runs; without one it runs on the first host. */
export function readmeCommands(): ManualCommand[] {
  const block = blocksOf('README.md', 'sh').find((lines) => lines.includes('novacron init'));
  if (block === undefined) throw new CodedError('internal', 'README.md has no `novacron init`');
  return block.trim().split('\n').map((line) => {
    const [text = '', comment = ''] = line.split(/\s+# /);
    const hosts = /\bboth\b/.test(comment) ? [1, 2] : /\bsecond\b/.test(comment) ? [2] : [1];
    return { text, hosts };
  });
}

/** To type on each machine in turn. */
export const upgradeCommands = (): string[] =>
  blocksOf('docs/operations/upgrade.md', 'sh')[0]!.trim().split('\n');

/** A prompt such as `h2#` says where a command runs, and `shown` is the output below it. */
export function tutorialCommands(): (ManualCommand & { readonly shown: string })[] {
  const session = blocksOf('docs/tutorial.md', 'console').join('');
  return [...session.matchAll(/^h(\d)# (.+)\n((?:(?!h\d# ).*\n)*)/gm)]
    .map(([, host, text = '', shown = '']) => ({ text, hosts: [Number(host)], shown }));
}
