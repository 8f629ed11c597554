/** Runs a step as a request of the caller, with its own policy, checks and audit record. */
import type { Denial, Item } from '../../../client/apply/comparison.ts';
import type { Step } from '../../../client/apply/kind.ts';
import { isOwned } from '../../../contracts/api/operation.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { trailsOf } from '../audit/request-trail.ts';
import { authorise } from '../authorise.ts';
import type { Call, Operation } from '../operation.ts';
import { givenOf, perform, recordFailure } from '../perform.ts';

export type RowOf = (id: string) => Operation;

export const denialFor = ({ services, principal }: Call, rowOf: RowOf): Denial => (id, subject) => {
  const row = rowOf(id);
  try {
    authorise(services, principal, row, {}, isOwned(row.resource) ? subject : { named: [subject] });
    return null;
  } catch (error) {
    if (error instanceof CodedError) return error.detail;
    throw error;
  }
};

export async function startStep(
  { services, http, principal }: Call, row: Operation, { key, found }: Item, { input }: Step,
): Promise<unknown> {
  const trail = trailsOf(services)(row, input);
  const { actor, address } = http.get('caller');
  trail.note({ actor, address, detail: `apply of ${key}` });
  const run: Operation['run'] = async (own, values) => {
    const { entry } = own.resource;
    if (entry && found?.identity !== undefined && (entry.createdAtMs ?? 0) !== found.identity) {
      throw new CodedError('vm/exists', `another VM has taken the name ${entry.vm} meanwhile`);
    }
    return row.run(own, values);
  };
  const attempt = { services, http, principal, trail, row: { ...row, run } };
  try {
    return await perform(attempt, givenOf(row, input, key));
  } catch (error) {
    await recordFailure(attempt, error);
    throw error;
  }
}
