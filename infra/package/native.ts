/** The native programs and the addon of a package. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { installationRoot } from '../../lib/installation.ts';
import { run } from './run.ts';

const programs = [
  'guard', 'volume', 'relay', 'replica', 'function', 'wan', 'probe', 'image-digest', 'witness'];
export const packagedCrates = ['node', 'lab-clock', ...programs].map((name) => `novacron-${name}`);

/** Builds without fault injection. Returns Cargo's output directory. */
export function buildNative(): string {
  const script = join(installationRoot, 'native/build-package.mjs');
  return run(process.execPath, [script], { environment: { NOVACRON_PACKAGE_BUILD: '1' } }).trim();
}

/** Copies the binaries into the tree, without debug tables; backtraces keep function names. */
export function stageNative({ tree, from }: { tree: string; from: string }): void {
  const [addons, binaries] = [join(tree, 'native/generated'), join(tree, 'native/target/release')];
  const copy = (file: string, to: string): void =>
    void run('strip', ['--strip-debug', '-o', to, join(from, file)]);
  for (const folder of [addons, binaries]) mkdirSync(folder, { recursive: true });
  copy('libnovacron_node.so', join(addons, 'novacron.linux-x64-gnu.node'));
  for (const file of [...programs.map((name) => `novacron-${name}`), 'libnovacron_lab_clock.so']) {
    copy(file, join(binaries, file));
  }
}
