// The installation's root and cache, for Node 20, which cannot load lib/installation.ts. In a
// package the CLI passes its cache directory in NOVACRON_CACHE_DIR.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const root = join(fileURLToPath(import.meta.url), '../../..');
export const isCheckout = existsSync(join(root, 'cli/main.ts'));
export const cache = process.env.NOVACRON_CACHE_DIR ?? join(root, '.cache');
