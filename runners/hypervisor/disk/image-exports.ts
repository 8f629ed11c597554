/**
 * Access to a VM's local disks through its VMM, for verification: read-only exports (also while the
 * guest runs), a bitmap of guest writes, and repair writes. The data plane decides which blocks are
 * wrong.
 */
import { CodedError } from '../../../contracts/failures.ts';
import { diskNode } from '../command-line.ts';
import { diskBackendPath } from '../hardware/disk-backends.ts';
import { openExports, withdrawExports } from './mirror.ts';
import { ignoreRefusal } from './mirror-end.ts';
import type { CorrectBlock } from '../../data-plane/comparisons.ts';
import type { DiskEndpoint } from '../../data-plane/sessions.ts';
import type { QmpClient } from '../qmp/client.ts';
import { textReply } from '../qmp/replies.ts';
import type { VmPaths } from '../vm-directory.ts';

/** Blocks that the data plane compares, bytes. */
const blockBytes = 65_536;
/** Bitmap that grows with what the guest writes. */
const growing = 'since-start';
/** Its copy at a moment, which the exports show; the data plane knows the name. */
const shown = 'written';

interface DiskImagesOptions {
  readonly qmp: QmpClient;
  readonly disks: readonly string[];
  readonly paths: Pick<VmPaths, 'nbdSocket' | 'runDirectory'>;
  /** User of the VMM. */
  readonly uid: number;
}

export class DiskImages {
  /** Files that the VMM may read: its directory, and its user. */
  readonly store: { readonly directory: string; readonly uid: number };
  readonly #qmp: QmpClient;
  readonly #disks: readonly string[];
  readonly #socketPath: string;

  private constructor(options: DiskImagesOptions) {
    this.#qmp = options.qmp;
    this.#disks = options.disks;
    this.#socketPath = options.paths.nbdSocket;
    this.store = { directory: options.paths.runDirectory, uid: options.uid };
  }

  /** Null without disks. */
  static of(options: DiskImagesOptions): DiskImages | null {
    return options.disks.length === 0 ? null : new DiskImages(options);
  }

  /** Where the images are read while they are served. */
  get exports(): readonly DiskEndpoint[] {
    return this.#disks.map((exportName) => ({ nbdSocket: this.#socketPath, exportName }));
  }

  /** Starts tracking which blocks the guest writes. */
  async noteWrites(): Promise<void> {
    await Promise.all(this.#disks.map(async (disk) => {
      // Of a try before this one.
      await this.#removeBitmap(disk, growing);
      await this.#addBitmap(disk, growing, false);
    }));
  }

  /** Replaces any existing exports with read-only ones. */
  async serve(): Promise<void> {
    await withdrawExports(this.#qmp);
    const [disks, socketPath] = [this.#disks, this.#socketPath];
    await openExports(this.#qmp, { disks, socketPath, writable: false });
  }

  /** As `serve`, with the blocks that the guest has written so far; after `noteWrites`. */
  async serveWritten(): Promise<void> {
    await withdrawExports(this.#qmp);
    for (const disk of this.#disks) {
      await this.#removeBitmap(disk, shown);
      await this.#addBitmap(disk, shown, true);
      await this.#qmp.execute('block-dirty-bitmap-merge', {
        arguments: { node: diskNode(disk), target: shown, bitmaps: [growing] },
      });
    }
    const [disks, socketPath] = [this.#disks, this.#socketPath];
    await openExports(this.#qmp, { disks, socketPath, writable: false, bitmap: shown });
  }

  /**
   * Writes blocks into the images. The VM must be paused. QEMU does not report a failed write, so
   * the caller must read the blocks again.
   */
  async write(blocks: readonly CorrectBlock[]): Promise<void> {
    for (const { disk, offset, path } of blocks) {
      const name = this.#disks[disk];
      if (name === undefined) throw new CodedError('internal', `there is no disk ${disk}`);
      // The guest's device lets nobody else write: this goes through the device.
      const device = await diskBackendPath(this.#qmp, name);
      const refusal = await this.#qmp.execute('human-monitor-command', {
        arguments: {
          'command-line': `qemu-io -d ${device} "write -s ${path} ${offset} ${blockBytes}"`,
        },
        reply: textReply,
      });
      if (refusal.trim() !== '') throw new CodedError('disk/mirror', `${name}: ${refusal.trim()}`);
    }
  }

  /** Leaves no export or bitmap of the check in the VMM. Idempotent. */
  async letGo(): Promise<void> {
    await withdrawExports(this.#qmp);
    for (const disk of this.#disks) {
      await this.#removeBitmap(disk, shown);
      await this.#removeBitmap(disk, growing);
    }
  }

  async #addBitmap(disk: string, name: string, disabled: boolean): Promise<void> {
    await this.#qmp.execute('block-dirty-bitmap-add', {
      arguments: { node: diskNode(disk), name, granularity: blockBytes, disabled },
    });
  }

  #removeBitmap(disk: string, name: string): Promise<void> {
    return ignoreRefusal(this.#qmp.execute('block-dirty-bitmap-remove', {
      arguments: { node: diskNode(disk), name },
    }));
  }
}
