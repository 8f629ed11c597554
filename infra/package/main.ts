/** `npm run package`: builds dist/, then the tarball, the .deb and the image in build/packages. */
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { Command, InvalidArgumentError } from 'commander';
import { installationRoot, version } from '../../lib/installation.ts';
import { writeChecksums } from './checksums.ts';
import { buildDeb } from './deb.ts';
import { buildImage } from './image.ts';
import { buildNative } from './native.ts';
import { run } from './run.ts';
import type { Component } from './sbom/component.ts';
import { stageSbom } from './sbom/sbom.ts';
import { stageTree } from './tree.ts';

function existingFile(path: string): string {
  if (existsSync(path)) return path;
  throw new InvalidArgumentError('There is no such file.');
}

const options = new Command('npm run package --')
  .description('Builds the npm tarball, the Debian package and the container image.')
  .option('--tree-only', 'build only dist/, the tree that all packages hold')
  .option('--sign <key>', 'sign the checksums with this SSH key', existingFile)
  .option('--json', 'last line on stdout is one JSON object')
  .parse().opts<{ treeOnly?: true; sign?: string; json?: true }>();

function step<T>(name: string, work: () => T): T {
  process.stderr.write(`  … ${name}\n`);
  return work();
}

function buildPackages(tree: string, components: readonly Component[]): Record<string, string> {
  const output = join(installationRoot, 'build/packages');
  mkdirSync(output, { recursive: true });
  // npm runs `prepare` even with --ignore-scripts.
  step('npm tarball', () => run('npm', ['pack', '--silent', '--pack-destination', output], {
    environment: { NOVACRON_TREE_IS_BUILT: '1' } }));
  const packages = {
    tarball: join(output, `novacron-${version}.tgz`),
    deb: step('Debian package', () => buildDeb({ tree, output })),
    image: step('container image', () => buildImage({ tree, output, components })),
  };
  return { ...packages, ...writeChecksums(output, Object.values(packages), options.sign) };
}

const tree = join(installationRoot, 'dist');
const nativeDirectory = step('native programs', buildNative);
step('JavaScript and dependencies', () => stageTree({ tree, nativeDirectory }));
const components = step('SBOM and licences', () => stageSbom(tree));
const built = { tree, ...(options.treeOnly ? {} : buildPackages(tree, components)) };
process.stdout.write(`${options.json ? JSON.stringify(built) : Object.values(built).join('\n')}\n`);
