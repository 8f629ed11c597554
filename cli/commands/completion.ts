/** `novacron completion` and the hidden `names` behind it, and `schema` for editors. */
import { Argument, type Command } from 'commander';
import { listMigrations } from '../../client/operations/migrations.ts';
import { completionScript, shells, type Shell } from '../completion.ts';
import type { Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import { unaudited } from '../offer.ts';
import { addSchemaCommand } from './editors/schema.ts';

/** More completions than this are no help. */
const nameCountMax = 200;

async function namesOf(context: Context, kind: string): Promise<string[]> {
  const { backend } = context;
  if (kind === 'vms') {
    return (await (await backend.ledger()).listVms({ form: 'summary' })).map(({ vm }) => vm);
  }
  if (kind === 'hosts') {
    return (await (await backend.ledger()).listHosts()).map(({ facts }) => facts.name);
  }
  return (await listMigrations.run(context, { open: true, limit: nameCountMax }))
    .map(({ migration }) => migration);
}

export function addCompletionCommands(program: Command, context: Context): void {
  addSchemaCommand(program, context);
  context.act(
    unaudited(program.command('completion')).description(
      'print a shell completion script: source <(novacron completion bash)')
      .addArgument(new Argument('<shell>').choices(shells)),
    async (shell: Shell) => {
      const script = completionScript({ program, shell });
      return { exitCode: exitCodes.ok, fields: { shell, script }, lines: script.split('\n') };
    });
  context.act(
    unaudited(program.command('names', { hidden: true }))
      .addArgument(new Argument('<kind>').choices(['vms', 'hosts', 'migrations'])),
    async (kind: string) => {
      const names = (await namesOf(context, kind)).slice(0, nameCountMax);
      return { exitCode: exitCodes.ok, fields: { names }, lines: [names.join(' ')] };
    });
}
