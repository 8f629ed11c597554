/** Reports, and the forecast models that hosts run. */
import { z } from 'zod';
import * as resources from '../../contracts/api/resources.ts';
import { historyLimits } from '../../contracts/forecast/history.ts';
import { operation } from '../definition.ts';
import { readHistory } from '../forecast/host-history.ts';
import { reportReaders, type ReportName } from '../forecast/reports.ts';
import { withDefault } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';

const notes = z.array(z.string());
const period = withDefault(
  kinds.count(1, historyLimits.usageDays, 'the period in UTC days, today included'), '30');
/** A report of the present has no flag for it. */
const ignoredPeriod: typeof period = { ...period, flag: undefined };

const report = (name: ReportName, summary: string, days = period) => operation({
  route: `GET /v1/reports/${name}`, command: `report ${name}`, summary,
  access: 'read', resource: 'cluster', input: { days },
  perform: (context, input) => reportReaders[name](context, input.days),
  output: z.object({ rows: z.array(resources.details), notes }),
});

export const reportCapacity =
  report('capacity', 'Forecast when each site runs out of memory and disk');
export const reportUsage = report('usage', 'Show what each VM has used on each host');
export const reportCost = report('cost', 'Show what each VM has cost, and its cost a month');
export const reportPaths =
  report('paths', 'Show the bandwidth forecast of each path', ignoredPeriod);
export const reportAnomalies =
  report('anomalies', 'List the paths and hosts that depart from their own past', ignoredPeriod);
export const reportForecasts =
  report('forecasts', 'List the forecasts that decisions used, beside what happened');

export const listModels = operation({
  route: 'GET /v1/models', command: 'model list', access: 'read', resource: 'cluster',
  summary: 'List the forecast models and the hosts that run them',
  perform: async (context) => {
    const { answers, problems } = await readHistory(context, { kind: 'models' });
    const models = answers.flatMap(({ host, answer }) => answer.map((one) => ({ host, ...one })));
    return { models, notes: problems };
  },
  output: z.object({ models: z.array(resources.details), notes }),
});
