/** Reading and writing the search attributes of a workflow. */
import {
  defineSearchAttributeKey, SearchAttributeType, TypedSearchAttributes,
} from '@temporalio/common';
import { upsertSearchAttributes, workflowInfo } from '@temporalio/workflow';
import { migrationSearchAttributes } from '../contracts/migration.ts';

type Name = keyof typeof migrationSearchAttributes;
type Keywords = Partial<Record<Name, string>>;

const keyOf = (name: string) => defineSearchAttributeKey(name, SearchAttributeType.KEYWORD);
const pairsOf = (values: Keywords) => Object.entries(values).map(([name, value]) =>
  ({ key: keyOf(migrationSearchAttributes[name as Name]), value }));

export const keywords = (values: Keywords): TypedSearchAttributes =>
  new TypedSearchAttributes(pairsOf(values));

export const upsertKeywords = (values: Keywords): void => upsertSearchAttributes(pairsOf(values));

/** True if a Temporal Schedule started this workflow. */
export const isScheduled = (): boolean =>
  workflowInfo().typedSearchAttributes.get(keyOf('TemporalScheduledById')) !== undefined;
