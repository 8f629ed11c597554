/**
 * Paths of this installation. A checkout runs TypeScript and keeps its caches in the tree. A
 * package has the same tree compiled to JavaScript and may be read-only.
 */
import { readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const installationRoot: string = fileURLToPath(new URL('..', import.meta.url));

export const isCheckout: boolean = import.meta.url.endsWith('.ts');

export const { version } = JSON.parse(
  readFileSync(join(installationRoot, 'package.json'), 'utf8')) as { readonly version: string };

/** The command that starts the CLI here, for hints. */
export const commandName: string = isCheckout ? 'npm run novacron --' : 'novacron';

/** Absolute path of a module, given its source path from the root: `runners/host/main.ts`. */
export const scriptPath = (source: string): string =>
  join(installationRoot, isCheckout ? source : source.replace(/\.ts$/, '.js'));

/** Absolute path of a native program, given its name without the prefix: `guard`. */
export const nativeProgram = (name: string): string =>
  join(installationRoot, 'native/target/release', `novacron-${name}`);

/** Root's cache is not under /root, because VMs run as other users and read guest images. */
const packageCache = (): string => process.getuid?.() === 0 ? '/var/cache/novacron'
  : join(process.env['XDG_CACHE_HOME'] ?? join(homedir(), '.cache'), 'novacron');

/** Downloaded programs, guest images and probe results. Everything in it can be made again. */
export const cacheDirectory: string = process.env['NOVACRON_CACHE_DIR']
  ?? (isCheckout ? join(installationRoot, '.cache') : packageCache());
