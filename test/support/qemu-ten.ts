/** Debian 13's QEMU for tests of QEMU's own migration: under TCG that is sound from 9.0 on. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { cacheDirectory } from '../../lib/installation.ts';

/** For `describeWith`. */
export const missingQemuTen = (): string[] => (
  existsSync(join(cacheDirectory, 'qemu-10/qemu.json')) ? [] : ['QEMU 10 (Debian 13, in .cache)']);
