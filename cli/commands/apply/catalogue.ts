/** `novacron catalogue …`: templates from a folder or a URL, as documents for `apply`. */
import { join } from 'node:path';
import type { Command } from 'commander';
import { stringify } from 'yaml';
import { documentsOf, type Entry } from '../../../client/catalogue/entry.ts';
import { checksumOf, entriesAt, entriesOf } from '../../../client/catalogue/read.ts';
import { diffFiles } from '../../../client/operations/apply/apply.ts';
import { templateName } from '../../../contracts/api/project.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { checkInput } from '../../../contracts/input/problems.ts';
import { formatBytes } from '../../../contracts/units.ts';
import { installationRoot } from '../../../lib/installation.ts';
import type { Context } from '../../context.ts';
import { unaudited } from '../../offer.ts';
import { done, table, type CommandResult } from '../../output.ts';
import { applyTexts } from './apply.ts';
import { readFiles } from './files.ts';

interface Options {
  readonly from?: string;
  readonly as?: string;
  readonly replace?: true;
}

const shipped = join(installationRoot, 'examples/catalogue');

const read = async ({ world }: Context, { from = shipped }: Options): Promise<Entry[]> =>
  (/^https?:/i.test(from) && URL.canParse(from) ? entriesAt(new URL(from))
    : entriesOf(readFiles([from], world.workingDirectory)));

async function list(context: Context, options: Options): Promise<CommandResult> {
  const templates = (await read(context, options)).map(
    ({ name, description, vcpuCount = 1, memory, diskSize = null }) =>
      ({ name, description, vcpuCount, memoryBytes: memory, diskBytes: diskSize }));
  return done({ templates }, ...table(['TEMPLATE', 'VCPUS', 'MEMORY', 'DISK', 'DESCRIPTION'],
    templates.map((one) => [one.name, String(one.vcpuCount), formatBytes(one.memoryBytes),
      one.diskBytes === null ? '-' : formatBytes(one.diskBytes), one.description])));
}

async function documentsFor(context: Context, name: string, options: Options) {
  const entry = (await read(context, options)).find((one) => one.name === name);
  if (entry === undefined) {
    throw new CodedError('input/invalid',
      `the catalogue has no template ${name}; see \`novacron catalogue list\``);
  }
  const as = checkInput({ schema: templateName, value: options.as ?? name, source: '--as' });
  const documents = documentsOf(entry, await checksumOf(entry), as);
  return { documents, text: documents.map((one) => stringify(one)).join('---\n').slice(0, -1) };
}

async function add(context: Context, name: string, options: Options): Promise<CommandResult> {
  const { text } = await documentsFor(context, name, options);
  const input = { files: [{ path: name, text: `${text}\n` }] };
  const other = options.replace ? undefined : (await diffFiles.run(context, input)).changes
    .find(({ kind, action }) => kind === 'Template' && action === 'update');
  if (other === undefined) return applyTexts(context, { ...input, untracked: true });
  throw new CodedError('input/invalid', `the template ${other.name} exists, and differs in ${
    other.differences.map(({ field }) => field).join(', ')}; add --replace, or --as NAME`);
}

export function addCatalogueCommands(program: Command, context: Context): void {
  const group = program.command('catalogue').description('add ready-made templates with images');
  // The API server records the steps of `add`.
  const command = (words: string, description: string): Command => unaudited(group.command(words))
    .description(description).option('--from <folder-or-url>', 'default: the built-in catalogue');
  const ofOne = (verb: string, description: string): Command =>
    command(`${verb} <name>`, description).option('--as <name>', 'another name for the template');
  context.act(command('list', 'list the templates of a catalogue'),
    (options: Options) => list(context, options));
  context.act(ofOne('show', 'print a template and its image as documents for `apply`'),
    async (name: string, options: Options) => {
      const { documents, text } = await documentsFor(context, name, options);
      return done({ documents }, text);
    });
  context.act(ofOne('add', 'download the image of a template, and store the template')
    .option('--replace', 'replace a template of the same name'),
  (name: string, options: Options) => add(context, name, options));
}
