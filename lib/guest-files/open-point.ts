/** A helper guest that stays up between the requests of a browser, because its boot is slow. */
import { CodedError } from '../../contracts/failures.ts';
import { describeFile, resolvePath, type GuestFile } from './entries.ts';
import type { Guestfish } from './guestfish.ts';
import { disksOf, withHelperGuest, type HelperOptions } from './helper-guest.ts';
import { mountTree, noVolume, type Tree } from './mounts.ts';
import type { GuestPath } from './names.ts';
import { contentOf, listFolder, undecided, type FileListing } from './point-files.ts';
import { listVolumes, type Volume } from './volumes.ts';

export type Place = GuestPath & { readonly volume: string | undefined };
type Booted = { readonly fish: Guestfish; readonly volumes: readonly Volume[] };

const idleMsMax = 5 * 60_000;

export class OpenPoint {
  /** Resolves once the helper and its files are gone. */
  readonly ended: Promise<void>;
  readonly #closing = new AbortController();
  readonly #booted = Promise.withResolvers<Booted>();
  readonly #idle = setTimeout(() => this.close(), idleMsMax).unref();
  /** The helper takes one command at a time. */
  #turn: Promise<unknown> = this.#booted.promise.catch(() => undefined);
  #userCount = 0;
  #mounted: { readonly key: string; readonly tree: Tree | null } | null = null;

  constructor(options: Omit<HelperOptions, 'signal'>) {
    const { signal } = this.#closing;
    const closed = new Promise((resolve) => signal.addEventListener('abort', resolve));
    this.ended = withHelperGuest({ ...options, signal }, async (fish) => {
      this.#booted.resolve({ fish, volumes: await listVolumes(fish, disksOf(options.point)) });
      await closed;
    }).catch(this.#booted.reject).finally(() => this.close());
  }

  get state(): 'busy' | 'idle' | 'closed' {
    return this.#closing.signal.aborted ? 'closed' : this.#userCount > 0 ? 'busy' : 'idle';
  }

  close(): void {
    clearTimeout(this.#idle);
    this.#closing.abort();
  }

  #use<Result>(
    place: Place, work: (booted: Booted, tree: Tree | null) => Promise<Result>,
  ): Promise<Result> {
    this.#userCount += 1;
    const result = this.#turn.then(async () => {
      const booted = await this.#booted.promise;
      this.#idle.refresh();
      const key = JSON.stringify([place.volume, place.drive]);
      if (this.#mounted?.key !== key) {
        this.#mounted = null;
        await booted.fish.call('umount-all');
        this.#mounted = { key, tree: await mountTree(booted.fish, booted.volumes, place) };
      }
      return work(booted, this.#mounted.tree);
    }).finally(() => { this.#userCount -= 1; });
    this.#turn = result.catch((error: unknown) => {
      if (!(error instanceof CodedError) || error.code === 'files/helper') this.close();
    });
    // A download that nobody reads never gives up its turn.
    return Promise.race([result, this.ended.then(async () => {
      await this.#booted.promise;
      throw new CodedError('files/helper', 'it was closed; try again');
    })]);
  }

  list(place: Place, countMax: number): Promise<FileListing> {
    return this.#use(place, ({ fish, volumes }, tree) => listFolder(
      fish, tree, volumes, { ...place, countMax, onProgress: () => this.#idle.refresh() }));
  }

  /** Writes a file, or a folder as a tar archive, to the stream that `open` returns. */
  send(place: Place, open: (file: GuestFile) => WritableStream<Buffer>): Promise<void> {
    return this.#use(place, async ({ fish, volumes }, tree) => {
      if (tree === null) throw noVolume(undecided, volumes);
      const path = await resolvePath(fish, tree, volumes, place.path);
      const file = await describeFile(fish, path);
      const keepOpen = new TransformStream<Buffer, Buffer>({ transform: (chunk, next) => {
        this.#idle.refresh();
        next.enqueue(chunk);
      } });
      await ReadableStream.from(contentOf(fish, path, file)).pipeThrough(keepOpen)
        .pipeTo(open(file)).catch((error: unknown) => {
          // The rest of an abandoned answer would be read as the next one.
          this.close();
          throw error;
        });
    });
  }
}
