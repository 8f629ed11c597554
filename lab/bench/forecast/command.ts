/** `npm run bench -- forecast`: scores bandwidth forecasts on a folder of traces. */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { readCount } from '../../../client/parse.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { evaluate } from '../../../lib/forecast/evaluation.ts';
import { openRateModel, shippedRateModel } from '../../../lib/forecast/rate-model.ts';
import { readTraces } from '../../../lib/forecast/trace.ts';
import { shippedModelPath } from '../../../lib/onnx/model.ts';
import { textTable } from '../../../lib/table.ts';
import { openOutput, tell } from '../surroundings.ts';

const explained = `
A trace has "seconds Mbit/s" on each line. It is put on a 2 s grid and replayed as a new path, and
forecasts are scored from its 20th second on. Accuracy is 1 - WAPE of the mean rate over the
horizon; "accuracy" is that of the forecast the product would use, EWMA or model. The baselines are
the last sample, EWMA 0.3 and 0.1, the harmonic mean of 5 samples and the mean of 30.
Aims: at most 0.01 below the best baseline; 0.70 at 60 s; coverage 0.72 to 0.88; 10 ms each.`;

interface ForecastFlags {
  readonly traces?: string;
  readonly model?: string;
  readonly forecasts: number;
  readonly json: boolean;
  readonly out?: string;
}

/** npm runs scripts in the project's root, and says where the user was. */
const fromUser = (path: string): string => resolve(process.env['INIT_CWD'] ?? '', path);

async function benchForecast(flags: ForecastFlags): Promise<void> {
  const output = openOutput(flags);
  const folder = fromUser(flags.traces ?? shippedModelPath('../traces/unseen'));
  const { traces, skipped } = readTraces(folder);
  for (const reason of skipped) tell(`skipped ${reason}`);
  let fallback: string | null = null;
  const model = await openRateModel(fromUser(flags.model ?? shippedRateModel))
    .catch((error: Error) => {
      tell(`scoring EWMA alone: ${fallback = error.message}`);
      return null;
    });
  const { horizons, ...figures } = await evaluate({
    traces, model, forecastsMax: flags.forecasts,
    onTrace: (done) => done % Math.ceil(traces.length / 5) === 0
      && tell(`${done} of ${traces.length} traces`),
  });
  if (horizons.every(({ forecastCount }) => forecastCount === 0)) {
    throw new CodedError('input/invalid', `${folder}: no trace has 30 s without a gap`);
  }
  const summary = { traceCount: traces.length, skippedCount: skipped.length, ...figures };
  const rows = Object.keys(horizons[0]!).map((key) =>
    [key, ...horizons.map((score) => score[key as keyof typeof score] ?? '-')]);
  const shortfall = fallback === null ? null : `the model was not scored: ${fallback}`;
  output.line({ msg: 'summary', horizons, ...summary, fallback, shortfall, settings: flags },
    textTable([...rows, ...Object.entries(summary).map(([key, value]) => [key, value ?? '-'])])
      .join('\n'));
}

export function addForecastCommand(program: Command): void {
  program.command('forecast')
    .description('Scores bandwidth forecasts on recorded traces, beside simple baselines.')
    .option('--traces <path>', 'a trace, or a folder searched recursively; default: the samples')
    .option('--model <file>', 'an ONNX file from `novacron model train`; default: the shipped one')
    .option('--forecasts <n>', 'make about this many at most, evenly spaced',
      (text) => readCount({ text, option: '--forecasts', min: 1, max: 1e8 }), 20_000)
    .option('--json', 'the result as one JSON line', false)
    .option('--out <file>', 'add the JSON line to this file')
    .addHelpText('after', explained)
    .action(async (flags: ForecastFlags) => await benchForecast(flags));
}
