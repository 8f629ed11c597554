/** Prometheus metrics of the ledger. They are all 0 on a member that is not the leader. */
import { Counter, Gauge } from 'prom-client';
import type { Registry } from 'prom-client';
import type { ServedLedger } from './served-ledger.ts';

const counters = [
  ['proposals', 'proposals', 'Proposals received'],
  ['refusals', 'refusals', 'Proposals refused'],
  ['syncs', 'syncs', 'Durable writes to the log; concurrent proposals share one'],
  ['disk_full', 'diskFull', 'Writes that failed because the disk was full'],
  ['decide_milliseconds', 'decideMs', 'Time spent checking proposals against the rules'],
  ['sync_milliseconds', 'syncMs', 'Time spent waiting for durable writes'],
] as const;

export function registerLedgerMetrics(
  registry: Registry, { deciding }: Pick<ServedLedger, 'deciding'>,
): void {
  const registers = [registry];
  for (const [name, field, help] of counters) {
    new Counter({
      name: `novacron_ledger_${name}_total`, help, registers,
      collect() {
        this.reset();
        this.inc(deciding()?.core.figures[field] ?? 0);
      },
    });
  }
  const gauges = [
    ['index', 'Index of the last log entry; like all of these, 0 on a follower',
      () => deciding()?.core.state.index],
    ['vms', 'VMs in the ledger', () => deciding()?.core.state.vmCount],
    ['hosts', 'Hosts in the ledger', () => deciding()?.core.state.activeHosts().length],
    ['held_vms', 'VMs that a restored ledger holds until it knows where they are',
      () => deciding()?.core.state.history.held.size],
    ['connections', 'Open client connections', () => deciding()?.server.connectionCount()],
    ['site_lease_milliseconds', 'Time left on this site\'s lease', () => deciding()?.siteLeaseMs()],
  ] as const;
  for (const [name, help, read] of gauges) {
    new Gauge({
      name: `novacron_ledger_${name}`, help, registers,
      collect() {
        this.set(read() ?? 0);
      },
    });
  }
}
