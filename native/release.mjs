/**
 * Release builds of this workspace share one folder, that of the machine's own target: the addon's
 * builder insists on it, and cargo keeps what it compiles with and without `--target` apart, so
 * that sixty crates would be compiled twice. Runs on Node 20 with nothing installed.
 */
import { execFileSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';

const target = join(import.meta.dirname ?? new URL('.', import.meta.url).pathname, 'target');

/** Words for cargo that build into the shared folder. */
export const releaseWords = ['--release', '--target', 'host-tuple'];

/** What the workspace has beside the addon and the guest's witness. */
export const programs = [
  'guard', 'volume', 'relay', 'replica', 'wan', 'probe', 'image-digest', 'lab-clock',
];

/** A checkout's addon can corrupt guest data on request, for tests; a package's cannot. */
const featureArguments = process.env['NOVACRON_PACKAGE_BUILD'] === '1'
  ? [] : ['--features', 'novacron-node/fault-injection'];

/**
 * Programs and addon are always asked for together: apart, cargo would give the crates that they
 * share other features, and compile those twice.
 */
export const packageWords = [
  ...['node', ...programs].flatMap((name) => ['-p', `novacron-${name}`]), ...featureArguments,
];

/** As cargo calls this machine, for example x86_64-unknown-linux-gnu. */
export const hostTriple = () => {
  const said = execFileSync('rustc', ['-vV'], { encoding: 'utf8' });
  const found = /^host: (\S+)$/m.exec(said);
  if (found === null) throw new Error(`rustc does not name its host: ${said}`);
  return found[1];
};

/** Puts a built program or library where everybody looks for it; one that runs is not disturbed. */
export const placeRelease = (triple, file, built = join(target, triple, 'release', file)) => {
  if (!existsSync(built)) return false;
  const place = join(target, 'release', file);
  mkdirSync(join(target, 'release'), { recursive: true });
  copyFileSync(built, `${place}.new`);
  renameSync(`${place}.new`, place);
  return true;
};

/** Options for cargo that select the function sandbox, a workspace with its own output folder. */
export const functionArguments = [
  '--release', '--manifest-path', join(target, '../function/Cargo.toml'),
  '--target-dir', join(target, 'function'),
];

export const builtFunctionSandbox = join(target, 'function/release/novacron-function');

/** Links the guest's witness statically, so that the guest's C library may differ from ours. */
export const witnessWords = [
  'rustc', '--quiet', ...releaseWords, '-p', 'novacron-witness', '--bin', 'novacron-witness', '--',
  '-C', 'target-feature=+crt-static', '-C', 'strip=symbols',
];
