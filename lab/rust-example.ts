/** Examples of the Rust workspace that benchmarks, fuzzing and long tests run. */
import { join } from 'node:path';
import { CodedError } from '../contracts/failures.ts';
import { installationRoot } from '../lib/installation.ts';
import { runCommand, type CommandOptions } from './command.ts';
import { requireCheckout } from './installed-files.ts';

/** Other features can make Cargo compile every dependency again. */
const cargoMsMax = 3_600_000;

/**
 * Compiles one where the set-up compiles, and answers its path. `selection`: cargo's words for
 * packages and features. Failure: internal.
 */
export async function buildExample(
  example: string, selection: readonly string[], options: CommandOptions = {},
): Promise<string> {
  requireCheckout(example);
  const said = await runCommand([
    'cargo', 'build', '--manifest-path', join(installationRoot, 'native/Cargo.toml'), '--release',
    '--target', 'host-tuple', ...selection, '--example', example,
    '--message-format', 'json-render-diagnostics',
  ], { timeoutMs: cargoMsMax, ...options });
  const path = new RegExp(`"executable":"([^"]+/${example})"`).exec(said)?.[1];
  if (path === undefined) throw new CodedError('internal', `cargo has not built ${example}`);
  return path;
}
