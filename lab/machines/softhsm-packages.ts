/** Debian 13's packages of SoftHSM and OpenSC, with their dependencies, for a lab machine. */
import { runCommand } from '../command.ts';
import { buildMsMax, cachedFolder } from './cached-folder.ts';

const packages = ['softhsm2', 'opensc'];

export const softhsmPackages = (): Promise<string> =>
  cachedFolder('softhsm', packages, async (folder) => {
    await runCommand(['env', '-C', folder, 'mmdebstrap', '--variant=extract',
      `--include=${packages.join()}`, '--extract-hook=cp "$1"/var/cache/apt/archives/*.deb .',
      'trixie', '/dev/null'], { timeoutMs: buildMsMax });
  });

if (import.meta.main) await softhsmPackages();
