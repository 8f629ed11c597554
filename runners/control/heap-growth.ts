/** Keeps the control worker's heaps close to what is live in them. */
import { setFlagsFromString } from 'node:v8';

/**
 * Each workflow leaves about 3 MB of garbage. By default V8 lets a heap reach up to four times its
 * live size between full collections, and a busy worker keeps the pages of each new peak.
 * `NODE_OPTIONS` refuses this flag. It applies to all threads.
 */
export function limitHeapGrowth(): void {
  setFlagsFromString('--heap-growing-percent=30');
}
