/**
 * Measures one proposal at a time through the real server (loopback TLS, real disk) and prints one
 * JSON line: `node test/ownership/ledger-latency.ts [count]`.
 */
import { quantile } from '../../lib/quantile.ts';
import { asHost, control, hostA, hostB, runningVm, servedLedger, vm } from '../support/ledger-fixtures.ts';

const count = Number(process.argv[2] ?? 2_000);
const rounded = (times: readonly number[], q: number): number => Number(quantile(times, q).toFixed(3));

const ledger = await servedLedger([control, asHost(hostA), asHost(hostB)]);
try {
  await runningVm(ledger);
  const client = ledger.as(control);
  const sample = async (action: (index: number) => Promise<unknown>) => {
    const times: number[] = [];
    for (let index = 0; index < count; index += 1) {
      const startedMs = performance.now();
      await action(index);
      times.push(performance.now() - startedMs);
    }
    return { p50Ms: rounded(times, 0.5), p99Ms: rounded(times, 0.99), maxMs: rounded(times, 1) };
  };
  await sample(() => client.readVm(vm));
  const read = await sample(() => client.readVm(vm));
  const desire = (index: number) => client.propose([
    { kind: 'desire', vm, epoch: 1, desired: index % 2 === 0 ? 'stopped' : 'running' },
  ]);
  await sample(desire);
  const before = { ...ledger.core.figures };
  const propose = await sample(desire);
  const { figures } = ledger.core;
  process.stdout.write(`${JSON.stringify({
    count, read, propose,
    meanDecideMs: Number(((figures.decideMs - before.decideMs) / count).toFixed(3)),
    meanSyncMs: Number(((figures.syncMs - before.syncMs) / (figures.syncs - before.syncs)).toFixed(3)),
  })}\n`);
} finally {
  await ledger.close();
}
