/**
 * `unit` runs beside itself, and so does `workflows`, against Temporal's test servers and no VM;
 * `e2e` has real guests, in a lab of its own for each file; `cluster` is the production profile
 * (`npm run test:cluster`), `long` what takes minutes (`npm run test:long`), `models` TLC over
 * docs/models (`npm run models`). The gate runs `e2e` and `long-isolated` with no route out.
 */
import { availableParallelism } from 'node:os';
import { defineConfig } from 'vitest/config';
import { filesWithLongCases } from './infra/release/long-cases.ts';

const exclude = ['**/node_modules/**', 'build/**', 'dist/**', 'native/**', '.cache/**'];
/** These start servers, VMs or network namespaces. */
const heavy = ['test/e2e/**/*.test.ts', 'test/workflows/**/*.test.ts', 'test/cluster/**/*.test.ts',
  'test/long/**/*.test.ts', 'test/models/**/*.test.ts'];
const withLongCases = filesWithLongCases(import.meta.dirname);

// vitest reads its configuration as a default export.
export default defineConfig({
  test: {
    // By itself vitest leaves a core to its main process, which hardly needs one.
    maxWorkers: Math.max(2, availableParallelism() - 1),
    // For `npm run coverage`. Workflows and the web page run from bundles, which it cannot see.
    coverage: {
      include: ['{activities,cli,client,cloud-adapters,contracts,lib,placement,runners}/**/*.ts',
        'infra/{cluster,doctor,monitoring,temporal}/**/*.ts'],
      exclude: ['**/*.test.ts', '**/*.d.ts'],
      autoAttachSubprocess: true, reportOnFailure: true, reporter: ['lcov'],
    },
    projects: [
      {
        test: {
          name: 'unit', include: ['**/*.test.ts'], exclude: [...exclude, ...heavy],
          testTimeout: 20_000, hookTimeout: 30_000,
        },
      },
      {
        test: {
          name: 'workflows', include: ['test/workflows/**/*.test.ts'], exclude,
          sequence: { groupOrder: 1 },
          testTimeout: 240_000, hookTimeout: 300_000,
        },
      },
      {
        test: {
          name: 'e2e', include: ['test/e2e/**/*.test.ts'], exclude,
          // Half of a file's time is waiting; with more labs than two, guests starve each other.
          maxWorkers: 2, sequence: { groupOrder: 2 },
          // A guest boots in 3 s here and in a minute on a busy machine; a move may take as long.
          testTimeout: 240_000, hookTimeout: 300_000,
        },
      },
      {
        test: {
          name: 'cluster', include: ['test/cluster/**/*.test.ts'], exclude, fileParallelism: false,
          testTimeout: 300_000, hookTimeout: 300_000,
        },
      },
      {
        test: {
          name: 'models', include: ['test/models/**/*.test.ts'], exclude, fileParallelism: false,
          testTimeout: 3_600_000, hookTimeout: 300_000,
        },
      },
      {
        test: {
          name: 'long', include: ['test/long/*.test.ts'], exclude, fileParallelism: false,
          testTimeout: 500_000, hookTimeout: 300_000,
        },
      },
      {
        test: {
          name: 'long-isolated', include: ['test/long/isolated/**/*.test.ts', ...withLongCases],
          exclude, env: { NOVACRON_LONG_CASES: '1' },
          fileParallelism: false, testTimeout: 500_000, hookTimeout: 300_000,
        },
      },
    ],
  },
});
