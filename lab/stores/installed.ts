/** The storage servers that tests and benchmarks install on first use. */
import { join } from 'node:path';
import { cacheDirectory, installationRoot } from '../../lib/installation.ts';
import { runCommand } from '../command.ts';

/** Installs a server of infra/bootstrap/stores.mjs if it is missing, and returns its folder. */
export async function installed(name: string): Promise<string> {
  await runCommand([process.execPath, join(installationRoot, 'infra/bootstrap/stores.mjs'), name],
    { timeoutMs: 600_000 });
  return join(cacheDirectory, 'stores', name);
}
