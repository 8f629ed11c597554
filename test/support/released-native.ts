/** A release's own native programs, compiled from git. The long tests' set-up runs this file. */
import { join } from 'node:path';
import { runCommand } from '../../lab/command.ts';
import { buildMsMax, cachedFolder } from '../../lab/machines/cached-folder.ts';
import { installationRoot } from '../../lib/installation.ts';

/**
 * A copy of this checkout's build saves compiling the crates of others. Without `tar --touch`,
 * Cargo would take our own crates in that copy for up to date too. The copy holds Cargo's lock,
 * because a test beside this one may be compiling there.
 */
const script = `
  unset CARGO_BUILD_BUILD_DIR
  built=target/x86_64-unknown-linux-gnu
  git archive "$1" native | tar -x --touch -C "$0"
  mkdir "$0/native/target"
  flock native/target/release/.cargo-lock cp -a native/target/release "native/$built" "$0/native/target"
  cd "$0/native"
  rm -f $built/release/*novacron*
  cargo build --locked --release --target host-tuple --target-dir target $(
    NOVACRON_PACKAGE_BUILD=1 node --print "require('./release.mjs').packageWords.join(' ')") 2>../cargo.log ||
    { tail ../cargo.log >&2; exit 1; }
  mkdir release
  mv $built/release/*novacron* target/release/novacron-function target/release/novacron-witness release
  rm -r target; mkdir target; mv release target
  cp target/release/libnovacron_node.so generated/novacron.linux-x64-gnu.node`;

/** Returns its `native` folder. The function sandbox and the guest's witness are this checkout's. */
export const releasedNative = async (commit: string): Promise<string> => join(
  await cachedFolder(`native-${commit}`, [script], async (folder) => {
    await runCommand(['env', '-C', installationRoot, 'sh', '-ec', script, folder, commit], { timeoutMs: buildMsMax });
  }), 'native');

if (import.meta.main) await releasedNative(process.argv[2]!);
