/** The points whose files are being browsed. Each has a helper guest on this machine. */
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '../../../contracts/failures.ts';
import { pointText } from '../../../contracts/recovery/restore.ts';
import type { HelperOptions } from '../../../lib/guest-files/helper-guest.ts';
import { OpenPoint, type Place } from '../../../lib/guest-files/open-point.ts';
import type { FileListing } from '../../../lib/guest-files/point-files.ts';

/** Each takes up to 1,280 MiB. */
const openCountMax = 2;
const entryCountMax = 1_000;
/** Shorter than the time-outs of proxies and of the page. */
const answerMsMax = 5_000;
const keptMs = 30_000;

type Source = Pick<HelperOptions, 'repository' | 'point'> & { readonly name: string };

const keyOf = ({ name, point }: Source): string => `${name} ${point.vm} ${pointText(point)}`;

export class OpenPoints {
  readonly #open = new Map<string, OpenPoint>();
  /** They wait here for the caller's next request. */
  readonly #listings = new Map<string, Promise<FileListing>>();

  open(source: Source): OpenPoint {
    for (const [key, { state }] of this.#open) if (state === 'closed') this.#open.delete(key);
    const known = this.#open.get(keyOf(source));
    if (known !== undefined) return known;
    if (this.#open.size >= openCountMax) {
      const unused = [...this.#open.values()].find(({ state }) => state === 'idle');
      if (unused === undefined) {
        throw new CodedError('api/rate', `the files of ${openCountMax} points are being read`);
      }
      unused.close();
    }
    // The server's unit gives it no /dev/kvm.
    const opened = new OpenPoint({ ...source, accelerator: 'tcg' });
    this.#open.set(keyOf(source), opened);
    return opened;
  }

  /** Null while it is being read. */
  list(source: Source, place: Place): Promise<FileListing | null> {
    const key = JSON.stringify([keyOf(source), place]);
    let listing = this.#listings.get(key);
    if (listing === undefined) {
      listing = this.open(source).list(place, entryCountMax);
      this.#listings.set(key, listing);
      const forget = () => setTimeout(() => this.#listings.delete(key), keptMs).unref();
      listing.then(forget, forget);
    }
    return Promise.race([listing, sleep(answerMsMax, null, { ref: false })]);
  }

  async close(): Promise<void> {
    for (const one of this.#open.values()) one.close();
    await Promise.all([...this.#open.values()].map(({ ended }) => ended));
  }
}
