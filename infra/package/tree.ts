/**
 * The installed tree: the checkout's layout compiled to JavaScript, with Node 24, the native
 * programs, Temporal's server and all dependencies. The tarball and the .deb hold the same tree.
 */
import { cpSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { installationRoot, version } from '../../lib/installation.ts';
import { hasTemporalServer, temporalFolder } from '../temporal/programs.ts';
import { bundleCommand } from './command-bundle.ts';
import { declareOptionalPackages, stageDependencies } from './dependencies.ts';
import { stageNative } from './native.ts';
import { run } from './run.ts';

/** Files that are not compiled. */
export const assets = [
  'README.md', 'CHANGELOG.md', 'LICENSE', 'SECURITY.md', 'docs/**/*.{md,svg,png}', 'examples/*.*',
  'examples/*/*', 'build/workflows.js', 'native/generated/index.{js,d.ts}', 'infra/host/*',
  'lab/guest/**', 'lab/debian-guest/*.sh', 'runners/host/*/*.sh', 'lab/bench/*/*.txt',
  'training/*.{py,yml}', 'training/{models,traces}/**',
  'infra/monitoring/**/*.{yaml,json}', 'build/web/*', 'infra/{ansible,helm}/**',
];

export const commands = {
  'novacron': 'cli/main.js', 'novacron-host': 'runners/host/local-cli.js',
  'novacron-ledger': 'runners/ledger/main.js',
  'novacron-relay': 'runners/data-plane/relay-command.js',
};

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

/** Services and VMs run as other users, whatever the umask of the build was. */
const makeReadable = (tree: string): void => void run('chmod', ['-R', 'a+rX,go-w', tree]);

/**
 * Writes the product's own code and assets into `tree`, over what is there. Type declarations take
 * most of the time, and only programs that import the client need them.
 */
export function stageCode(tree: string, { declarations = true } = {}): void {
  run(join(installationRoot, 'node_modules/.bin/tsc'),
    ['-p', 'infra/package/tsconfig.dist.json', '--outDir', tree,
      '--declaration', String(declarations)]);
  bundleCommand(tree);
  declareOptionalPackages(tree);
  copyAssets(tree);
  run(process.execPath,
    [join(installationRoot, 'cli/main.ts'), 'schema', '--out', join(tree, 'schemas')]);
  mkdirSync(join(tree, 'bin'), { recursive: true });
  for (const [name, script] of Object.entries(commands)) {
    writeFileSync(join(tree, 'bin', name), launcher(script));
  }
  const manifest = { name: 'novacron', version, type: 'module', exports: './client/index.js' };
  writeFileSync(join(tree, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
  makeReadable(tree);
  run('chmod', ['-R', 'a+x', join(tree, 'bin')]);
}

interface TreeOptions {
  readonly tree: string;
  /** Holds the binaries of a Cargo build. */
  readonly nativeDirectory: string;
}

/** Adds Node, the npm packages that `tree` imports, the native programs and the man pages. */
export function stageRuntime({ tree, nativeDirectory }: TreeOptions): void {
  if (!hasTemporalServer()) {
    throw new Error(`${temporalFolder} lacks Temporal's server; npm run package builds it with Go`);
  }
  stageDependencies(tree);
  stageNative({ tree, from: nativeDirectory });
  cpSync(temporalFolder, join(tree, 'temporal'), { recursive: true, dereference: true });
  run(process.execPath, [join(import.meta.dirname, 'manuals.ts'), tree]);
  makeReadable(tree);
}

/** Replaces `tree`. */
export function stageTree({ tree, nativeDirectory }: TreeOptions): void {
  rmSync(tree, { recursive: true, force: true });
  stageCode(tree);
  stageRuntime({ tree, nativeDirectory });
}
