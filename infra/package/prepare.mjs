// npm's `prepare` script: builds dist/ for `npm pack` and for an installation from a git URL.
// npm also runs it after a plain `npm install` in a checkout, which needs no dist/.
import { spawnSync } from 'node:child_process';
import { lstatSync, mkdirSync, realpathSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../bootstrap/paths.mjs';

const { npm_command: command, INIT_CWD: startedIn = '' } = process.env;
const isInstallInCheckout = ['install', 'ci'].includes(command)
  && `${startedIn}/`.startsWith(`${root}/`);

// `npm install -g` of a git URL links its temporary clone into the global folder and unpacks the
// package through that link, then deletes the clone. A directory in the link's place survives.
if (process.env._PACOTE_NO_PREPARE_ && process.env.npm_config_global === 'true') {
  const installed = join(process.env.npm_config_global_prefix, 'lib/node_modules/novacron');
  const isLink = lstatSync(installed, { throwIfNoEntry: false })?.isSymbolicLink();
  if (isLink && realpathSync(installed) === root) {
    rmSync(installed);
    mkdirSync(installed);
  }
}

if (!isInstallInCheckout && process.env.NOVACRON_TREE_IS_BUILT !== '1') {
  // Output goes to stderr, because scripts read the tarball's name from npm's stdout.
  const { status } = spawnSync(process.execPath,
    [join(root, 'infra/bootstrap/main.mjs'), '--then', 'package', '--', '--tree-only'],
    { stdio: ['ignore', 2, 2] });
  process.exitCode = status ?? 1;
}
