/**
 * What a move sends again after a fault, and what it only has to send: what was left, and what the
 * guest writes anew meanwhile. For that its images are copied before the fault and compared with
 * what they are afterwards.
 */
import { existsSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { compareImages } from '../bench/disk/comparison.ts';
import { runCommand } from '../command.ts';

/** Pages of memory, and blocks of the guest's file system. */
const pageBytes = 4_096;

export class Changes {
  readonly #copies: readonly { readonly path: string; readonly copy: string }[];
  readonly #scratch: string;

  private constructor(scratch: string, paths: readonly string[]) {
    this.#scratch = scratch;
    this.#copies = paths.map((path, index) => ({ path, copy: join(scratch, String(index)) }));
  }

  /** Copies raw images of a guest that goes on; `scratch` is made, and removed in the end. */
  static async begin(scratch: string, paths: readonly string[]): Promise<Changes> {
    const changes = new Changes(scratch, paths);
    mkdirSync(scratch, { recursive: true });
    await Promise.all(changes.#copies.map(({ path, copy }) =>
      runCommand(['cp', '--sparse=always', path, copy]).catch((error: unknown) => {
        // A released source is removed even while its runner is held at a fault point.
        if (existsSync(path)) throw error;
      })));
    return changes;
  }

  /** Bytes of pages that are others now; of an image that is gone, none. */
  async end(): Promise<number> {
    try {
      const counts = await Promise.all(this.#copies.filter(({ path }) => existsSync(path))
        .map(async ({ path, copy }) => {
          const found = await compareImages(pageBytes, copy, path).catch(() => null);
          return found?.unequalCount ?? 0;
        }));
      return pageBytes * counts.reduce((sum, count) => sum + count, 0);
    } finally {
      rmSync(this.#scratch, { recursive: true, force: true });
    }
  }
}

/**
 * Bytes that a move sent again. A move that is held sends what its guest dirties all the time, so
 * it may have sent more than one without a fault when the fault comes. Pure.
 */
export function sentAgain({ baselineBytes, byFault, inAll, bytesChanged }: {
  /** Sent by a move that nothing was done to. */
  readonly baselineBytes: number;
  readonly byFault: number;
  readonly inAll: number;
  readonly bytesChanged: number;
}): number {
  const left = Math.max(0, baselineBytes - byFault);
  return Math.max(0, inAll - byFault - left - bytesChanged);
}
