/** Makes inputs from valid ones, and judges how a parser's time grows. */
import fc from 'fast-check';
import type { Random } from '../../lab/sim/random.ts';
import { jsonOf } from './target.ts';

const edits = fc.array(fc.record({
  at: fc.nat(),
  /** Null overwrites, which keeps the offsets of a binary format. */
  removedCount: fc.option(fc.nat(24), { freq: 2 }),
  /** A number is the place in the input from which they are copied. */
  bytes: fc.oneof(
    fc.uint8Array({ maxLength: 2 }), fc.string({ maxLength: 3 }), fc.nat(),
    fc.constantFrom('\0', '\x01', '\n', '\x7f\xff', '\0'.repeat(4), '\xff'.repeat(4), '\xff'.repeat(8))),
}), { minLength: 1, maxLength: 3 });

export function withEdits(input: Buffer, random: Random): Buffer {
  const edited = fc.sample(edits, { seed: random.word(), numRuns: 1, unbiased: true })[0]!.reduce((old, edit) => {
    const [at, { bytes }] = [edit.at % (old.length + 1), edit];
    const added = typeof bytes === 'number' ? old.subarray(bytes % (old.length + 1)).subarray(0, bytes % 61)
      : typeof bytes === 'string' ? Buffer.from(bytes, 'latin1') : bytes;
    return Buffer.concat([old.subarray(0, at), added, old.subarray(at + (edit.removedCount ?? added.length))]);
  }, input);
  return random.isHit(0.05) ? edited.subarray(0, random.below(edited.length + 1)) : edited;
}

const fillers = [...' \t\n\r0a/.,-=:;#"\'[{<&*\\'.split(''), '\u2028', '- ', '? ', 'a.', '1,', '<a>', '<a/>', '{"a":'];

/** Returns `input` with one piece repeated to a given length: a filler, some bytes or some lines. */
export function stretcher(input: Buffer, random: Random): (bytes: number) => Buffer {
  const text = input.toString('latin1');
  const kind = random.pick(['filler', 'filler', 'bytes', 'lines']);
  const anywhere = random.below(text.length + 1);
  const at = kind === 'lines' ? text.lastIndexOf('\n', anywhere) + 1 : anywhere;
  const own = kind === 'bytes' ? text.slice(at, at + 1 + random.below(12))
    : `${text.slice(at).split('\n', 1 + random.below(8)).join('\n')}\n`;
  const piece = kind === 'filler' || own === '' ? Buffer.from(random.pick(fillers)) : Buffer.from(own, 'latin1');
  // A regular expression backtracks when its match fails at the end of the run.
  const end = Buffer.from(random.pick(['', '', '!', '\u2028!']));
  return (bytes) => Buffer.concat([input.subarray(0, at),
    Buffer.alloc(Math.ceil(bytes / piece.length) * piece.length, piece), end, input.subarray(at)]);
}

const oddValues = [
  'null', 'true', '0', '-1', '0.5', '1e999', '9007199254740993', '""', '"__proto__"', '"constructor"',
  '"\\ud800"', '"%"', '[]', '{}', '[null]', '{"toString":0}', '{"__proto__":{}}',
  `${'['.repeat(10_000)}${']'.repeat(10_000)}`,
];
const anyJson = fc.json({ maxDepth: 2 });

function placesIn(value: unknown, depth = 0): [group: Record<string, unknown>, key: string][] {
  if (typeof value !== 'object' || value === null || depth > 16) return [];
  const group = value as Record<string, unknown>;
  return Object.keys(group).flatMap((key) => [[group, key], ...placesIn(group[key], depth + 1)]);
}

/** Replaces or removes one value of JSON, or replaces one word of other text. */
export function withOtherValue(input: Buffer, random: Random): Buffer {
  const other = random.isHit(0.7) ? random.pick(oddValues)
    : fc.sample(anyJson, { seed: random.word(), numRuns: 1 })[0]!;
  const root = [jsonOf(input)];
  if (root[0] === undefined) {
    const words = input.toString('latin1').split(/\b/);
    return Buffer.from(words.with(random.below(words.length), other.replaceAll('"', '')).join(''), 'latin1');
  }
  const [group, key] = random.pick(placesIn(root));
  group[key] = random.isHit(0.1) ? undefined : '\0other';
  return Buffer.from(JSON.stringify(root).slice(1, -1).replace('"\\u0000other"', () => other));
}

const longBytes = 64 << 10;
/** A quadratic regular expression takes seconds at that length. */
const slowMs = 250;
/** Between linear (8) and quadratic (64). */
const growthMax = 28;

/** Throws if `work` is slow for a long input, and far more than 8 times faster for an eighth of it. */
export async function requireLinear(
  work: (input: Buffer) => Promise<unknown>, stretch: (bytes: number) => Buffer,
): Promise<void> {
  const cpuMs = async (bytes: number): Promise<number> => {
    const [input, before] = [stretch(bytes), process.threadCpuUsage()];
    await work(input);
    const { user, system } = process.threadCpuUsage(before);
    return (user + system) / 1_000;
  };
  let [shortMs, longMs] = [0, await cpuMs(longBytes)];
  // It must show three times, because compiling and collecting garbage also take time.
  for (let round = 0; round < 3; round += 1) {
    if (longMs < slowMs) return;
    [shortMs, longMs] = [await cpuMs(longBytes / 8), await cpuMs(longBytes)];
    if (longMs < growthMax * shortMs) return;
  }
  throw new Error(`not linear: ${shortMs.toFixed(0)} ms for 8 KiB, ${longMs.toFixed(0)} ms for 64 KiB`);
}
