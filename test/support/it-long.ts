import { it } from 'vitest';

export const runsLongCases = process.env['NOVACRON_LONG_CASES'] === '1';

/**
 * A secondary case that shares its file's set-up but runs only in `npm run test:long`. The other
 * cases of the file must not depend on it. vitest.config.ts finds the files by this import.
 */
export function itLong(name: string, test: () => Promise<void>, timeoutMs?: number): void {
  if (runsLongCases) it(name, test, timeoutMs);
}
