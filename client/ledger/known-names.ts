/** Refuses a mistyped name before a workflow or a schedule is made for it. */
import { findRepository } from '../../lib/repository/registry.ts';
import type { ClientContext } from '../context.ts';
import { findHost } from '../hosts.ts';
import { readEntry } from '../vms.ts';

export type Names =
  Readonly<Partial<Record<'vms' | 'hosts' | 'repositories', readonly string[] | undefined>>>;

/** Saves round trips without listing the whole cluster, and leaves room for lease renewals. */
const readsAtOnce = 32;

/** Failures: repository/unknown, vm/unknown, host/unknown. */
export async function requireKnown(
  context: ClientContext, { vms = [], hosts = [], repositories = [] }: Names,
): Promise<void> {
  const { backend } = context;
  for (const name of repositories) await findRepository(await backend.ledger(), name);
  const names = [...new Set(vms)];
  for (let at = 0; at < names.length; at += readsAtOnce) {
    await Promise.all(names.slice(at, at + readsAtOnce).map((vm) => readEntry(context, vm)));
  }
  if (hosts.length === 0) return;
  const known = await (await backend.ledger()).listHosts();
  for (const host of hosts) findHost(host, known);
}
