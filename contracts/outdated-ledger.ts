/** Recognizes a ledger that is too old for an event. */
import { CodedError } from './failures.ts';

/**
 * Returns a `catch` handler for the proposal of a valid event. Ledgers parse events strictly, so a
 * parse error then means that the ledger predates `feature`.
 */
export const rethrowOutdatedLedger = (feature: string) => (error: unknown): never => {
  const isUnparsed = error instanceof CodedError && error.code === 'input/invalid'
    && error.detail.includes('events.');
  throw isUnparsed
    ? new CodedError('ownership/outdated', `it does not support ${feature}`, error) : error;
};
