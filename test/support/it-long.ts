import { it } from 'vitest';

/**
 * A secondary case that shares its file's set-up but runs only in `npm run test:long`. The other
 * cases of the file must not depend on it. vitest.config.ts finds the files by this import.
 */
export function itLong(name: string, test: () => Promise<void>, timeoutMs?: number): void {
  if (process.env['NOVACRON_LONG_CASES'] === '1') it(name, test, timeoutMs);
}
