/** Examples of the Rust workspace that benchmarks and long tests run. */
import { join } from 'node:path';
import { CodedError } from '../contracts/failures.ts';
import { runCommand } from './command.ts';
import { projectRoot } from './guest-image.ts';

const buildMsMax = 900_000;

/** Compiles one where the set-up compiles, and answers its path. Failure: internal. */
export async function buildExample(
  { crate, example }: { readonly crate: string; readonly example: string },
): Promise<string> {
  const said = await runCommand([
    'cargo', 'build', '--manifest-path', join(projectRoot, 'native/Cargo.toml'), '--release',
    '--target', 'host-tuple', '--package', crate, '--example', example,
    '--message-format', 'json-render-diagnostics',
  ], { timeoutMs: buildMsMax });
  const path = /"executable":"([^"]+)"/.exec(said)?.[1];
  if (path === undefined) throw new CodedError('internal', `cargo has not built ${example}`);
  return path;
}
