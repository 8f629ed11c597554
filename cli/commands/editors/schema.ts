/** `novacron schema`. It needs no cluster. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { Argument, type Command } from 'commander';
import {
  publishedSchema, schemaNames, schemaText, subjectOf, type SchemaName,
} from '../../../client/schemas/published.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { unaudited } from '../../offer.ts';
import { table } from '../../output.ts';

function write(folder: string, name: SchemaName): string {
  const [file, text] = [join(folder, `${name}.json`), schemaText(name)];
  try {
    mkdirSync(folder, { recursive: true });
    writeFileSync(file, `${text}\n`);
    return file;
  } catch (error) {
    throw new CodedError('input/invalid',
      `${file} cannot be written (${(error as Error).message.split(',')[0]})`, error);
  }
}

export function addSchemaCommand(program: Command, context: Context): void {
  const exitCode = exitCodes.ok;
  context.act(
    unaudited(program.command('schema'))
      .description('list, print or write the JSON Schemas of files, for editors and CI')
      .addArgument(new Argument('[name]', 'the schema to print').choices(schemaNames))
      .option('--out <folder>', 'write it there as NAME.json; without a name, all of them'),
    async (name: SchemaName | undefined, { out }: { readonly out?: string }) => {
      if (out !== undefined) {
        const files = (name === undefined ? schemaNames : [name])
          .map((one) => write(resolve(context.world.workingDirectory, out), one));
        return { exitCode, fields: { files }, lines: files.map((file) => `wrote ${file}`) };
      }
      if (name !== undefined) {
        const fields = { name, jsonSchema: publishedSchema(name) };
        return { exitCode, fields, lines: schemaText(name).split('\n') };
      }
      const lines = table(['NAME', 'FOR'], schemaNames.map((one) => [one, subjectOf(one)]));
      return { exitCode, fields: { names: schemaNames }, lines };
    });
}
