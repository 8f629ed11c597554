/**
 * The program that lab/fuzz starts for the TypeScript targets.
 *
 *     fuzzer.ts                            lists them
 *     fuzzer.ts TARGET FILE                replays an input
 *     fuzzer.ts TARGET FILE SEED SECONDS   one turn; after a crash, FILE has the input
 */
import { ftruncateSync, openSync, readFileSync, rmSync, writeSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import { Random } from '../../lab/sim/random.ts';
import { outcomeOf, seedsOf, type Parser } from './target.ts';
import { targets } from './targets/index.ts';
import { requireLinear, stretcher, withEdits, withOtherValue } from './variants.ts';

const silenceMsMax = 60_000;
const [keptCountMax, keptBytesMax] = [500, 16 << 10];

/** With that of the programs that a target has run: utime, stime, cutime and cstime. */
function cpuSeconds(): number {
  const ticks = readFileSync('/proc/self/stat', 'utf8').split(') ')[1]!.split(' ').slice(11, 15);
  return ticks.reduce((sum, one) => sum + Number(one), 0) / 100;
}

async function turn(parser: Parser, path: string, seed: number, seconds: number): Promise<void> {
  const [seeds, file, start] = [seedsOf(parser), openSync(path, 'w'), cpuSeconds()];
  const counts = { inputs: 0, accepted: 0 };
  // An input for each message, so that further changes start from all that the parser tells apart.
  const kept = new Map<string, Buffer>();
  process.on('exit', () => writeSync(1, JSON.stringify({
    ...counts, cpuSeconds: Number((cpuSeconds() - start).toFixed(2)), peakMib: process.resourceUsage().maxRSS >> 10 })));
  const silence = setTimeout(() => { throw new Error('an input got no answer'); }, silenceMsMax);
  const attempt = async (input: Buffer): Promise<string> => {
    // Stored first, because nothing can store it after a hang or an abort.
    ftruncateSync(file, writeSync(file, input, 0, input.length, 0));
    silence.refresh();
    counts.inputs += 1;
    // Node frees a zlib stream only in a later tick, which a chain of promises never reaches.
    await setImmediate();
    const outcome = await outcomeOf(parser, input);
    if (outcome === 'accepted' && !seeds.some((one) => one.equals(input))) counts.accepted += 1;
    const kind = outcome.replace(/"[^"]*"|\/\S*|[^a-z ]/g, '').slice(0, 60);
    if (input.length <= keptBytesMax && (kept.has(kind) || kept.size < keptCountMax)) kept.set(kind, input);
    return outcome;
  };
  for (const one of seeds) {
    const outcome = await attempt(one);
    if (outcome !== 'accepted') throw new Error(`a seed is refused: ${outcome}`);
  }
  const stages: ((random: Random) => Promise<unknown>)[] = [
    (random) => attempt(withEdits(random.pick(random.isHit(0.5) ? seeds : [...seeds, ...kept.values()]), random)),
    (random) => attempt(withOtherValue(random.pick(seeds), random)),
    (random) => requireLinear(attempt, stretcher(random.pick(seeds), random)),
  ];
  for (const stage of stages) {
    const [random, end] = [new Random(seed), cpuSeconds() + seconds / stages.length];
    while (cpuSeconds() < end) await stage(random);
  }
  clearTimeout(silence);
  rmSync(path);
}

const [name, path = '', seed, seconds] = process.argv.slice(2);
if (name === undefined) console.log(Object.keys(targets).join('\n'));
else if (seed === undefined) console.log(await outcomeOf(await targets[name]!(), readFileSync(path)));
else await turn(await targets[name]!(), path, Number(seed), Number(seconds));
