/** The repositories that the cluster knows. */
import { rethrowOutdatedLedger } from '../../contracts/outdated-ledger.ts';
import type { Ledger } from '../../contracts/ownership.ts';
import type { RepositoryEntry } from '../../contracts/recovery/repository.ts';
import { hasStoreSettings } from '../../contracts/recovery/store-settings.ts';
import { findRepository, repositoryOf, withKeyShares } from '../../lib/repository/registry.ts';
import type { Repository } from '../../lib/repository/repository.ts';
import type { ClientContext } from '../context.ts';
import { proposeOne } from '../ledger/propose-one.ts';

export type RepositoryView =
  Omit<RepositoryEntry, 'secrets' | 'maintenanceSecrets' | 'keyShares' | 'vmShares'>;
export const viewOf = (
  { secrets: _secrets, maintenanceSecrets: _others, keyShares: _shares, ...view }: RepositoryEntry,
): RepositoryView => view;

export const readRepositories = async ({ backend }: ClientContext): Promise<RepositoryView[]> =>
  (await (await backend.ledger()).listRepositories()).map(viewOf)
    .sort((a, b) => a.name.localeCompare(b.name));

/** For a new key, new credentials or a new format. Fails unless the key opens the store. */
export async function recordRepository(
  context: ClientContext, entry: RepositoryEntry,
): Promise<void> {
  const repository = await withKeyShares(entry, (await context.backend.config()).payloadKeysPath);
  const feature = repository.keyShares !== undefined ? 'repositories of format 2'
    : hasStoreSettings(repository) ? 'these settings' : 'repositories';
  // A ledger of 0.2.0 would reject the field, and has no settings to replace.
  const hasSettings = (await (await context.backend.ledger()).listRepositories())
    .some(hasStoreSettings);
  await proposeOne(context, {
    kind: 'add-repository', repository, ...hasSettings && { replacesSettings: true },
  }).catch(rethrowOutdatedLedger(feature));
}

/** What it takes to find the points of VMs. */
export interface Cluster {
  readonly ledger: Pick<Ledger, 'listHosts' | 'listVms' | 'listRepositories'>;
  readonly payloadKeysPath: string | null;
}

export const clusterOf = async ({ backend }: ClientContext): Promise<Cluster> =>
  ({ ledger: await backend.ledger(), payloadKeysPath: (await backend.config()).payloadKeysPath });

export async function openRepository(
  { backend, closed }: ClientContext, name: string,
): Promise<Repository> {
  const entry = await findRepository(await backend.ledger(), name);
  return repositoryOf(entry, (await backend.config()).payloadKeysPath).withSignal(closed);
}
