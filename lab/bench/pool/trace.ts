/** Reads a trace of VMs in OpenDC's Parquet format as one load. */
import { join } from 'node:path';
import { runCommand } from '../../command.ts';
import { installed } from '../../stores/installed.ts';

/** A row holds for the time before its timestamp. Equal samples are merged into one row. */
export type TraceRow = readonly [endMs: number, durationMs: number, usage: number];

const reader = `
import json, sys, pyarrow.parquet
table = pyarrow.parquet.read_table(sys.argv[1])
ends = table["timestamp"].cast("timestamp[ms]").cast("int64")
columns = [ends, table["duration"], table["cpu_usage"]]
print(json.dumps(list(zip(*(column.to_pylist() for column in columns)))))
`;

export const readTrace = async (path: string): Promise<TraceRow[]> => JSON.parse(await runCommand(
  [join(await installed('pyarrow'), 'bin/python'), '-c', reader, path])) as TraceRow[];

/** The sum over all VMs in each step. */
export function sumOfRows(rows: readonly TraceRow[], stepMs: number): number[] {
  const firstMs = rows.reduce((least, [endMs, ms]) => Math.min(least, endMs - ms), Infinity);
  const stepOf = (atMs: number): number => Math.round((atMs - firstMs) / stepMs);
  const length = rows.reduce((most, [endMs]) => Math.max(most, stepOf(endMs)), 0);
  const sums = Array<number>(length).fill(0);
  for (const [endMs, durationMs, usage] of rows) {
    for (let step = stepOf(endMs - durationMs); step < stepOf(endMs); step += 1) {
      sums[step]! += usage;
    }
  }
  return sums;
}
