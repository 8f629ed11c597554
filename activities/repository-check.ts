/** The activity by which a host or a control worker checks a repository for an operator. */
import { CodedError } from '../contracts/failures.ts';
import type { Ledger } from '../contracts/ownership.ts';
import type {
  RepositoryCheckActivities, RepositoryVerdict,
} from '../contracts/recovery/repository-check.ts';
import type { RepositoryEntry } from '../contracts/recovery/repository.ts';
import { codedActivities } from './coded-activity.ts';

export const repositoryCheckActivities = (
  ledger: Pick<Ledger, 'listRepositories'>,
  check: (entry: RepositoryEntry, mark: string | undefined) => Promise<RepositoryVerdict>,
): RepositoryCheckActivities => codedActivities<RepositoryCheckActivities>({
  checkRepository: async ({ repository, mark }) => {
    const entry = (await ledger.listRepositories()).find(({ name }) => name === repository);
    if (entry === undefined) throw new CodedError('repository/unknown', repository);
    return check(entry, mark);
  },
});
