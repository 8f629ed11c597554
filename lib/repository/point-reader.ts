/** Reads one point. Every byte is authenticated; a bad or missing one is `repository/damaged`. */
import type { Extent, Point, PointId, Traffic } from '../../contracts/recovery/repository.ts';
import { withExport } from './disk-source.ts';
import type { DiskSource } from './disk-source.ts';
import type { ReplicaProcess } from './replica-process.ts';

export interface ExtentQuery {
  readonly disk: string;
  /** Lists what differs from this point, zeroed ranges included. Default: all non-zero data. */
  readonly since?: PointId | null;
  /** A multiple of `alignBytes`. Default: 0. */
  readonly fromOffset?: number;
  /** Rounds extents outwards to this multiple of 4 KiB, at most 64 MiB. Default: 4 KiB. */
  readonly alignBytes?: number;
}

export class PointReader {
  readonly #process: ReplicaProcess;
  readonly point: Point;

  constructor(process: ReplicaProcess, point: Point) {
    this.#process = process;
    this.point = point;
  }

  /** Extents in ascending order. Listing them downloads no data. */
  async *extents(query: ExtentQuery): AsyncGenerator<Extent> {
    let fromOffset: number | null = query.fromOffset ?? 0;
    while (fromOffset !== null) {
      const page: { extents: Extent[]; next: number | null } =
        await this.#process.call('extents', { ...query, fromOffset });
      yield* page.extents;
      fromOffset = page.next;
    }
  }

  /** Reads up to 32 MiB; bytes past the disk's end are zeros. Reads may run concurrently. */
  async read(
    range: { readonly disk: string; readonly offset: number; readonly length: number },
  ): Promise<Buffer> {
    return (await this.#process.exchange('read', range)).data;
  }

  /** Writes the side file `name` to `path` durably, with mode 0600 if it is new. */
  async saveFile(file: { readonly name: string; readonly path: string }): Promise<void> {
    await this.#process.call('save-file', file);
  }

  /** Makes `target`, a disk of the same size, equal to the point's, fetching only what differs. */
  patch({ disk, target }: { readonly disk: string; readonly target: DiskSource }): Promise<{
    readonly changedBytes: number; readonly downloadedBytes: number;
  }> {
    return withExport(target, 'write', (nbd) => this.#process.call('patch', { disk, nbd }));
  }

  /** Downloads every block of the point and checks it against its digest. */
  verify(): Promise<{ readonly verifiedBytes: number }> {
    return this.#process.call('verify');
  }

  traffic(): Promise<Traffic> {
    return this.#process.call('traffic');
  }

  /** Cancels open calls. */
  close(): Promise<void> {
    return this.#process.close();
  }
}
