/**
 * `novacron doctor [--json] [--fresh] [--host-config FILE]`: probes this host and reports what it
 * can do. Exits with 0 if VMs can run and migrate here, 1 if a requirement is missing.
 */
import { parseArgs } from 'node:util';
import { certificateFindings } from './certificates.ts';
import { engineOf, findingsOf } from './findings.ts';
import { observeHost } from './observe.ts';

const usage = `novacron doctor [--json] [--fresh] [--host-config FILE]
  --json         print one JSON object as the last line of stdout
  --fresh        probe KVM again instead of using the result of the last 24 hours
  --host-config  the host runner's configuration; default /etc/novacron/host.json`;
const marks = { good: '✓', limited: '–', missing: '✗' } as const;

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      json: { type: 'boolean' }, fresh: { type: 'boolean' }, help: { type: 'boolean', short: 'h' },
      'host-config': { type: 'string' },
    },
  });
  if (values.help === true) {
    console.log(usage);
    return 0;
  }
  const seen = await observeHost(
    { fresh: values.fresh === true, hostConfig: values['host-config'] });
  const findings = [...findingsOf(seen), ...await certificateFindings(Date.now())];
  const engine = engineOf(seen);
  const isReady = findings.every(({ state }) => state !== 'missing');
  if (values.json === true) {
    const { accelerator } = seen.accelerator;
    console.log(JSON.stringify({
      version: 1, ready: isReady, engine, accelerator, findings, seen }));
  } else {
    for (const { subject, state, found, follows } of findings) {
      console.log(`${marks[state]} ${subject}: ${found}\n    ${follows}`);
    }
    console.log(`\nMemory engine: ${engine}; accelerator: ${seen.accelerator.accelerator}.`);
  }
  return isReady ? 0 : 1;
}

process.exitCode = await main().catch((error: unknown) => {
  const { code, message } = error as NodeJS.ErrnoException;
  if (code !== 'input/invalid' && code?.startsWith('ERR_PARSE_ARGS') !== true) throw error;
  console.error(`${message}\n${usage}`);
  return 2;
});
