/** The .deb of release 0.2.0, built by its own code from git. */
import { basename, dirname, join } from 'node:path';
import { runCommand } from '../../lab/command.ts';
import { buildMsMax, cachedFolder } from '../../lab/machines/cached-folder.ts';
import { installationRoot } from '../../lib/installation.ts';
import { releasedModules } from './released-modules.ts';
import { releasedNative } from './released-native.ts';

const commit = 'deeae5f1';

const script = `
  mkdir -p "$0/source/build"
  git archive ${commit} | tar -x -C "$0/source"
  ln -s "$2" "$0/source"
  cd "$0/source"
  sed -i "s/'-Zzstd'/'-Znone'/" infra/package/deb.ts
  node_modules/.bin/node web/build.mjs
  node_modules/.bin/node --input-type=module --eval "
    await (await import('./runners/control/workflow-bundle.ts')).workflowBundle();
    (await import('./infra/package/tree.ts')).stageTree({ tree: '$0/tree', nativeDirectory: '$1/target/release' });
    (await import('./infra/package/deb.ts')).buildDeb({ tree: '$0/tree', output: '$0' });"
  rm -r "$0/source" "$0/tree"`;

export async function releasedDeb(): Promise<string> {
  const [native, modules] = [await releasedNative(commit), await releasedModules(commit)];
  return join(await cachedFolder('released', [script, ...[native, modules].map((one) => basename(dirname(one)))], async (folder) => {
    await runCommand(['env', '-C', installationRoot, 'sh', '-ec', script, folder, native, modules], { timeoutMs: buildMsMax });
  }), 'novacron_0.2.0_amd64.deb');
}
