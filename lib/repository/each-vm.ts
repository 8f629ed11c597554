/** Reads something of many VMs. */
import { Readable } from 'node:stream';

/** Each read has a process to itself. */
const concurrency = 8;

/** Yields the results in the order of `vms`. */
export const eachVm = <Vm, Result>(
  vms: readonly Vm[], read: (vm: Vm) => Promise<Result>,
): AsyncIterable<Result> => Readable.from(vms).map(read, { concurrency });
