// npm's `prepare` script: builds dist/ for `npm pack` and for an installation from a git URL.
// npm also runs it after a plain `npm install` in a checkout, which needs no dist/.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { root } from '../bootstrap/paths.mjs';

const { npm_command: command, INIT_CWD: startedIn = '' } = process.env;
const isInstallInCheckout = ['install', 'ci'].includes(command)
  && `${startedIn}/`.startsWith(`${root}/`);

if (!isInstallInCheckout && process.env.NOVACRON_TREE_IS_BUILT !== '1') {
  // Output goes to stderr, because scripts read the tarball's name from npm's stdout.
  const { status } = spawnSync(process.execPath,
    [join(root, 'infra/bootstrap/main.mjs'), '--then', 'package', '--', '--tree-only'],
    { stdio: ['ignore', 2, 2] });
  process.exitCode = status ?? 1;
}
