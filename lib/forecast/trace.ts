/** Reads bandwidth traces, which have `seconds Mbit/s` on each line, onto the grid of samples. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import { sampleMs } from '../../contracts/forecast/forecast.ts';
import { readBounded } from '../input-file.ts';
import { quantile } from '../quantile.ts';

const fileBytesMax = 256 << 20;
const [lineCountMax, lineLengthMax] = [10_000_000, 100_000];
/** Three months of samples. */
const sampleCountMax = 4_000_000;
/** A line holds until the next, but not across a pause this long and far above the usual one. */
const [gapSecondsMin, gapFactor] = [30, 5];
const cellSeconds = sampleMs / 1e3;

/** Mean rates on the grid. NaN stands for a gap of any length. */
export type Trace = readonly number[];
type Point = readonly [seconds: number, rate: number];

const numberPattern = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;
const missingPattern = /^([+-]?(nan|inf(inity)?)|#?n\/?a|null|none|-|)$/i;

/** A comma is a decimal mark on a line that something else divides. */
function fieldsOf(line: string): string[] {
  const text = line.replaceAll('"', '').replace(/(?<![\s,;])[\s,;]+$/, '');
  const fields = text.split(/\s*[;\t]\s*|\s*,\s+|\s+/);
  return fields.length > 1 ? fields.map((field) => field.replace(',', '.')) : text.split(',');
}

/** Lines before the first rate are a header. A missing rate is NaN. */
function parsePoints(text: string): Point[] {
  const points: Point[] = [];
  const lineEnd = /\r\n|\r|\n/g;
  for (let count = 1; lineEnd.test(text); count += 1) {
    if (count > lineCountMax) throw new RangeError(`it has more than ${lineCountMax} lines`);
  }
  for (const [index, written] of text.split(lineEnd).entries()) {
    if (written.length > lineLengthMax) {
      throw new RangeError(`line ${index + 1} has more than ${lineLengthMax} characters`);
    }
    const line = written.normalize('NFKC');
    const [time = '', rate = '', ...rest] = fieldsOf(line.replace(/(^|\s)#(?!N).*/, '').trim());
    const isPair = numberPattern.test(time) && rest.length === 0
      && (numberPattern.test(rate) || (missingPattern.test(rate) && points.length > 0));
    const isHeader = points.length === 0 && !(numberPattern.test(rate) && rest.length === 0);
    if (time + rate === '' || isHeader) continue;
    if (!isPair) throw new RangeError(`line ${index + 1} is not "seconds Mbit/s"`);
    if (Number(time) < (points.at(-1)?.[0] ?? -Infinity)) {
      throw new RangeError(`the time on line ${index + 1} goes backwards; is it in column 1?`);
    }
    const value = numberPattern.test(rate) ? Number(rate) : NaN;
    points.push([Number(time), value >= 0 && value < Infinity ? value : NaN]);
  }
  if (points.length < 2) throw new RangeError('it needs two columns, seconds and Mbit/s');
  return points;
}

/** Throws a RangeError that says what is wrong with the text. */
export function parseTrace(text: string): Trace {
  const points = parsePoints(text);
  const spacings = points.slice(1).map(([time], at) => time - points[at]![0]);
  const usual = quantile(spacings.filter((spacing) => spacing > 0), 0.5);
  const trace: number[] = [];
  let [seconds, volume] = [0, 0];
  for (const [at, [, rate]] of points.entries()) {
    const spacing = spacings[at] ?? usual;
    const isGap = spacing > Math.max(gapSecondsMin, gapFactor * usual);
    for (let left = isGap ? usual : spacing; left > 0 && !Number.isNaN(rate);) {
      const part = Math.min(left, cellSeconds - seconds);
      [left, seconds, volume] = [left - part, seconds + part, volume + part * rate];
      if (seconds < cellSeconds - 1e-6) continue;
      if (trace.push(volume / seconds) > sampleCountMax) {
        throw new RangeError('it is longer than three months; is the first column in seconds?');
      }
      [seconds, volume] = [0, 0];
    }
    if (isGap || Number.isNaN(rate)) {
      if (!Number.isNaN(trace.at(-1) ?? NaN)) trace.push(NaN);
      [seconds, volume] = [0, 0];
    }
  }
  return trace;
}

function readTrace(path: string): Trace {
  const facts = statSync(path);
  // A pipe does not tell its size.
  const bytes = facts.size > fileBytesMax ? null
    : readBounded(path, facts.isFile() ? facts.size : fileBytesMax);
  if (!bytes || bytes.length > fileBytesMax) throw new RangeError('it is larger than 256 MiB');
  return parseTrace(new TextDecoder(bytes[0] === 0xff ? 'utf-16le' : 'utf-8').decode(bytes));
}

/** Reads a file, or all below a folder. Files that are no traces are returned with the reason. */
export function readTraces(path: string): { traces: Trace[]; skipped: string[] } {
  const found = statSync(path, { throwIfNoEntry: false });
  if (found === undefined) throw new CodedError('input/invalid', `${path} does not exist`);
  const files = !found.isDirectory() ? [path]
    : readdirSync(path, { recursive: true, encoding: 'utf8' }).toSorted()
      .filter((name) => !/(^|\/)\./.test(name)).map((name) => join(path, name))
      .filter((file) => statSync(file, { throwIfNoEntry: false })?.isFile() === true);
  const skipped: string[] = [];
  const traces = files.flatMap((file) => {
    try {
      return [readTrace(file)];
    } catch (error) {
      skipped.push(`${file}: ${(error as Error).message}`);
      return [];
    }
  });
  if (traces.length > 0) return { traces, skipped };
  throw new CodedError('input/invalid', skipped[0] ?? `${path} has no files`);
}
