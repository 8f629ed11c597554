/** Finds the files of `npm test` that have further cases under `npm run test:long`. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

export const filesWithLongCases = (root: string): string[] =>
  globSync('test/{e2e,workflows}/**/*.test.ts', { cwd: root }).sort()
    .filter((file) => readFileSync(join(root, file), 'utf8').includes('/it-long.ts'));
