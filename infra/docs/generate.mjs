/**
 * Writes the generated pages of docs/: `node infra/docs/generate.mjs`. With --check it writes
 * nothing and exits with 1 when a page is out of date. It also exits with 1 when a configuration
 * key has no description or a metric is missing from the reference.
 */
import { globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describeProgram } from '../../cli/program.ts';
import { cliPreface, failuresPage, notice, programPage } from '../../cli/reference.ts';
import { linkPages } from '../../lab/bench/link/kept-links.ts';
import { seriesPages, withOverview } from '../../lab/bench/kept-series.ts';
import { coveragePage } from '../../lab/faults/coverage-page.ts';
import { linkPage } from '../../lab/faults/link/results.ts';
import { sitesPage } from '../../lab/faults/sites/results.ts';
import { fuzzPage } from '../../lab/fuzz/results.ts';
import { hostProgram } from '../../runners/host/local-cli.ts';
import { dashboardFiles } from '../monitoring/dashboards.ts';
import { releasePages } from '../release/pages.ts';
import { readFeaturePages } from '../release/record-changes.ts';
import { readRecord, recordFile } from '../release/record.ts';
import { configurationPage } from './configuration-page.ts';
import { limitPages } from './limit-pages.ts';
import { metricsPage } from './metrics-page.ts';
import { operationsPage } from './operations-page.ts';

const read = (name) => readFileSync(new URL(`../../docs/${name}`, import.meta.url), 'utf8');
const resultsOf = (name) => read(`measurements/${name}.jsonl`);
const coverage = (name, title) => coveragePage(resultsOf(name), { name, title });
// Node warns that stripTypeScriptTypes is experimental; that is noise in this tool's output.
process.removeAllListeners('warning');
const configuration = await configurationPage();
const metrics = await metricsPage();
const manual = new Map(globSync('**/*.md', { cwd: new URL('../../docs', import.meta.url) })
  .map((name) => [name, read(name)]));
const record = readRecord(fileURLToPath(new URL(`../../${recordFile}`, import.meta.url)));
const pages = {
  ...releasePages(record, readFeaturePages(fileURLToPath(new URL('../..', import.meta.url)))),
  ...Object.fromEntries(limitPages(manual).map(({ path, text }) =>
    [`docs/${path}`, `${notice('the last sections of the other pages')}\n\n${text}`])),
  'docs/reference/configuration.md':
    `${notice('the configuration schemas')}\n\n${configuration.text}`,
  'docs/reference/metrics.md': `${notice('the metric definitions')}\n\n${metrics.text}`,
  'docs/reference/operations.md': `${notice('client/operations/')}\n\n${operationsPage()}`,
  ...dashboardFiles(),
  'docs/reference/failures.md': failuresPage(),
  'docs/measurements/faults.md': coverage('faults', 'Fault campaign results'),
  'docs/measurements/faults-group.md':
    coverage('faults-group', 'Fault campaign results with a three-member ledger'),
  'docs/measurements/fuzz.md': fuzzPage(resultsOf('fuzz')),
  'docs/measurements/faults-link.md': linkPage(resultsOf('faults-link')),
  'docs/measurements/faults-sites.md': sitesPage(resultsOf('faults-sites')),
  ...linkPages(resultsOf('links')),
  ...seriesPages(resultsOf('moves')),
  'docs/measurements/overview.md':
    withOverview(read('measurements/overview.md'), resultsOf('moves')),
  'docs/reference/cli.md': programPage(
    { program: describeProgram(), source: 'cli/', preface: cliPreface }),
  'docs/reference/host-cli.md': programPage({ program: hostProgram(),
    source: 'runners/host/local-cli.ts',
    preface: [
      'Exit codes: 0 success, 1 internal error, 2 usage error, 3 refused, 6 runner unreachable.',
      ''] }),
};
for (const problem of [...configuration.problems, ...metrics.problems]) {
  process.stderr.write(`${problem}\n`);
  process.exitCode = 1;
}
const check = process.argv.includes('--check');
for (const [page, text] of Object.entries(pages)) {
  const path = fileURLToPath(new URL(`../../${page}`, import.meta.url));
  let present = '';
  try {
    present = readFileSync(path, 'utf8');
  } catch {
    // A page that is not there yet differs.
  }
  if (present === text) continue;
  if (check) {
    process.stderr.write(`${page} differs from its source: run node infra/docs/generate.mjs\n`);
    process.exitCode = 1;
    continue;
  }
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
  process.stdout.write(`wrote ${page}\n`);
}
