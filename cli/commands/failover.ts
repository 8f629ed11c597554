/**
 * `novacron failover VM`: restarts the VM of a failed host elsewhere, once that is safe. `--revert`
 * live-migrates it back when that host has recovered.
 */
import type { Command } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import { timing } from '../../contracts/limits.ts';
import { readEntry } from '../../client/vms.ts';
import type { Context } from '../context.ts';
import type { CommandResult } from '../output.ts';
import { migrate } from './migrate.ts';
import { lifecycle } from './guest/lifecycle.ts';

interface FailoverOptions {
  readonly to?: string;
  readonly fence?: string;
  readonly revert?: boolean;
  readonly watch?: boolean;
  readonly request?: string;
}

/** The VM's previous host. Throws host/unknown (none) or host/unreachable (still down). */
async function previousHost(context: Context, { vm, owner, previous }: VmEntry): Promise<string> {
  if (previous === null || previous === owner) {
    throw new CodedError('host/unknown', `${vm} has been on no host but ${owner ?? 'none'}`);
  }
  const hosts = await (await context.backend.ledger()).listHosts();
  const found = hosts.find(({ facts }) => facts.name === previous);
  if (found === undefined) throw new CodedError('host/unknown', `${previous}, where ${vm} was`);
  if (found.silentForMs > timing.failoverSilentMsMin) {
    throw new CodedError('host/unreachable', `${previous}, where ${vm} was, is still unreachable`);
  }
  return previous;
}

/** Migrates back with the defaults of `novacron migrate`. */
async function revert(
  context: Context, entry: VmEntry, options: FailoverOptions,
): Promise<CommandResult> {
  if (options.to !== undefined || options.fence !== undefined) {
    throw new CodedError('input/invalid', '--revert cannot be combined with --to or --fence');
  }
  const { watch, request } = options;
  return migrate(context, entry.vm, {
    to: await previousHost(context, entry),
    ...(watch === undefined ? {} : { watch }), ...(request === undefined ? {} : { request }),
  });
}

async function failover(
  context: Context, name: string, options: FailoverOptions,
): Promise<CommandResult> {
  if (options.revert === true) return revert(context, await readEntry(context, name), options);
  const { to, fence } = options;
  return lifecycle(context, (more) => context.client.vms.failover(name, { to, fence, ...more }));
}

export function addFailoverCommand(program: Command, context: Context): void {
  context.act(program.command('failover <vm>')
    .description('restart a VM with shared volumes on another host after its host has failed')
    .option('--to <host>', 'new host; default: the least loaded one that fits')
    .option('--fence <how>', 'how the old host was fenced, e.g. "power is off"; '
      + 'default: wait for the lease to expire')
    .option('--revert', 'live-migrate it back to its previous host')
    .option('--watch', 'with --revert: follow the migration to its end')
    .option('--request <id>', 'with --revert: request id; repeating it starts nothing new'),
  (name: string, options: FailoverOptions) => failover(context, name, options));
}
