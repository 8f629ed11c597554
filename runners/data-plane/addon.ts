/**
 * Loads the native addon and converts its errors to coded ones. No other file imports
 * native/generated.
 */
import { createRequire } from 'node:module';
import type * as Addon from '../../native/generated/index.js';
import { CodedError, isFailureCode } from '../../contracts/failures.ts';
import { isCheckout } from '../../lib/installation.ts';

export type { Addon };

/** Messages of the addon are `code: detail`. */
function toCoded(error: unknown): CodedError {
  const text = error instanceof Error ? error.message : String(error);
  const [code = '', ...rest] = text.split(': ');
  if (isFailureCode(code)) return new CodedError(code, rest.join(': '), error);
  return new CodedError('internal', text, error);
}

/** Calls the addon and rethrows its error as a coded one. */
export function guarded<T>(work: () => T): T {
  try {
    return work();
  } catch (error) {
    throw toCoded(error);
  }
}

/** `guarded` for asynchronous calls. */
export async function guardedPromise<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw toCoded(error);
  }
}

/**
 * Loads the addon. Failure: host/program-missing if it is not built or does not fit this machine.
 */
export function loadAddon(): typeof Addon {
  try {
    return createRequire(import.meta.url)('../../native/generated/index.js') as typeof Addon;
  } catch (error) {
    const remedy = isCheckout ? 'run `npm run native`' : 'reinstall NovaCron for this platform';
    throw new CodedError('host/program-missing', `the native addon: ${remedy}`, error);
  }
}
