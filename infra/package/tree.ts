/**
 * The installed tree: the checkout's layout compiled to JavaScript, with Node 24, the native
 * programs and all dependencies. The npm tarball and the .deb hold the same tree.
 */
import { cpSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { installationRoot, version } from '../../lib/installation.ts';
import { declareOptionalPackages, stageDependencies } from './dependencies.ts';
import { stageNative } from './native.ts';
import { run } from './run.ts';

/** Files that are not compiled. */
const assets = [
  'README.md', 'CHANGELOG.md', 'LICENSE', 'SECURITY.md', 'docs/**/*.{md,svg,png}', 'examples/*.*',
  'examples/functions/*', 'build/workflows.js', 'native/generated/index.{js,d.ts}', 'infra/host/*',
  'lab/guest/**', 'lab/debian-guest/*.sh', 'runners/host/cloud/*.sh', 'lab/bench/placement/*.txt',
  'training/*.{py,yml}', 'training/{models,traces}/**',
  'infra/monitoring/**/*.{yaml,json}', 'build/web/*',
];

const commands = { 'novacron': 'cli/main.js', 'novacron-host': 'runners/host/local-cli.js' };

/** Starts the script on the package's own Node, whichever Node is on PATH. */
const launcher = (script: string): string => `#!/bin/sh
root=$(dirname "$(dirname "$(readlink -f "$0")")")
exec "$root/node_modules/.bin/node" "$root/${script}" "$@"
`;

function copyAssets(tree: string): void {
  for (const file of globSync(assets, { cwd: installationRoot, exclude: ['**/*[^d].ts'] })) {
    cpSync(join(installationRoot, file), join(tree, file), { recursive: true });
  }
  for (const file of globSync('infra/host/*.service', { cwd: tree })) {
    const unit = join(tree, file);
    writeFileSync(unit, readFileSync(unit, 'utf8').replaceAll(/\.ts\b/g, '.js'));
  }
}

/** Replaces `tree`. `nativeDirectory` holds the binaries of a Cargo build. */
export function stageTree(
  { tree, nativeDirectory }: { readonly tree: string; readonly nativeDirectory: string },
): void {
  rmSync(tree, { recursive: true, force: true });
  run(join(installationRoot, 'node_modules/.bin/tsc'),
    ['-p', 'infra/package/tsconfig.dist.json', '--outDir', tree]);
  stageDependencies(tree);
  declareOptionalPackages(tree);
  copyAssets(tree);
  stageNative({ tree, from: nativeDirectory });
  mkdirSync(join(tree, 'bin'));
  for (const [name, script] of Object.entries(commands)) {
    writeFileSync(join(tree, 'bin', name), launcher(script));
  }
  const manifest = { name: 'novacron', version, type: 'module', exports: './client/index.js' };
  writeFileSync(join(tree, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
  // Services and VMs run as other users, whatever the umask of the build was.
  run('chmod', ['-R', 'a+rX,go-w', tree]);
  run('chmod', ['-R', 'a+x', join(tree, 'bin')]);
}
