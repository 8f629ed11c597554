// Checks downloads against pinned checksums.
import { createHash } from 'node:crypto';
import { readFileSync, rmSync } from 'node:fs';
import { SetupError } from './process.mjs';

/** Removes the file and throws unless it has this SHA-256. */
export const checkDigest = (path, sha256) => {
  const found = createHash('sha256').update(readFileSync(path)).digest('hex');
  if (found === sha256) return;
  rmSync(path);
  throw new SetupError(`${path} has the wrong checksum (SHA-256 ${found}, expected ${sha256}) and `
    + 'was removed: check the mirror or proxy that served it');
};
