/**
 * The workflows as one script for Temporal's sandbox. It is read from build/ if that is newer than
 * its sources, else rebuilt (a few seconds) and stored there.
 */
import { glob, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { bundleWorkflowCode, DefaultLogger } from '@temporalio/worker';
import { failureConverterPath } from '../../client/temporal/connection.ts';
import { writeFileAtomically } from '../../lib/atomic-file.ts';
import { installationRoot as root, isCheckout } from '../../lib/installation.ts';

const workflowsPath = join(root, 'workflows/index.ts');
/** Where the prebuilt script lies. */
export const bundlePath = join(root, 'build/workflows.js');
const sourcePatterns = [
  'workflows/**/*.ts', 'contracts/**/*.ts', 'placement/**/*.ts', 'lib/codec/failure-converter.ts',
  // A worker refuses a script from another version of the SDK.
  'package-lock.json',
];

async function isFresh(): Promise<boolean> {
  const built = await stat(bundlePath).catch(() => null);
  if (built === null) return false;
  for await (const path of glob(sourcePatterns, { cwd: root })) {
    if ((await stat(join(root, path))).mtimeMs > built.mtimeMs) return false;
  }
  return true;
}

/** Returns the script. A package ships it; a read-only checkout rebuilds it each time. */
export async function workflowBundle(): Promise<{ readonly code: string }> {
  if (!isCheckout || await isFresh()) return { code: await readFile(bundlePath, 'utf8') };
  const { code } = await bundleWorkflowCode({
    workflowsPath,
    workflowInterceptorModules: ['trace-context.ts', 'timeline.ts', 'expected-vm.ts']
      .map((name) => join(root, 'workflows', name)),
    failureConverterPath,
    logger: new DefaultLogger('WARN'),
  });
  await writeFileAtomically({ path: bundlePath, data: code, mode: 0o644 }).catch(() => undefined);
  return { code };
}
