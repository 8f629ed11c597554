import { describe, expect, it } from 'vitest';
import { linkPages } from './kept-links.ts';
import { summariseLink } from './summary.ts';
import type { LinkRecord } from './summary.ts';
import { sampleOfIperf, sampleOfJobs, sampleOfLanes } from './series.ts';

const record = (contender: LinkRecord['contender'], bytesPerSecond: number,
  fields: Partial<LinkRecord> = {}): LinkRecord =>
  ({ contender, lanes: 2, run: 1, bytesPerSecond, cpuSecondsPerGigabyte: 1, distrust: null,
    connections: null, ...fields });

describe('figures of a link', () => {
  it('are medians of the runs that count, beside iperf3 with as many streams', () => {
    const figures = summariseLink([
      record('tls', 80), record('tls', 90), record('tls', 100), record('iperf3', 100),
      record('iperf3', 1, { distrust: 'late' }), record('tls', 50, { lanes: 1 }),
    ]);
    expect(figures.map(({ contender, lanes, runs, bytesPerSecond, ofIperf3 }) =>
      [contender, lanes, runs, bytesPerSecond, ofIperf3])).toEqual([
      ['tls', 2, 3, 90, 0.9], ['iperf3', 2, 1, 100, 1], ['tls', 1, 1, 50, null],
    ]);
  });

  it('say how fairly jobs have shared it', () => {
    expect(sampleOfJobs([record('tls', 30), record('tls', 10, { cpuSecondsPerGigabyte: 5 })]))
      .toMatchObject({ bytesPerSecond: 40, jain: 0.8, cpuSecondsPerGigabyte: 2 });
    expect(sampleOfJobs([record('tls', 30)])).not.toHaveProperty('jain');
  });

  it('name the connections that lanes had most of the time, not those of a trial', () => {
    const looks = [2, 8, 16, 8, 8, 4].map((connections, at) =>
      ({ at, connections, reason: 'flow-limit', jitterMs: at, lostPart: 0 }));
    expect(sampleOfLanes(JSON.stringify({ bytes: 1, seconds: 1, cpuSeconds: 1, echoesMs: [3],
      warmupLooks: looks.slice(0, 2), looks: looks.slice(2) })))
      .toMatchObject({ connectionCount: 8, foundAfterSeconds: 1, jitterMs: 3.5 });
  });

  it('are kept as a table and a chart', () => {
    const figures = summariseLink([record('tls', 10e6, { jain: 0.95 }),
      record('tls', 5e6, { connections: 4, distrust: 'late' })]);
    const [page, chart] = Object.values(linkPages(JSON.stringify({
      command: 'link', date: '2026-01-02', commit: 'abc', machine: '2 cores', load: 1, lateRuns: 2,
      linkBytesPerSecond: 12.5e6, figures })));
    expect(page).toContain('| tls, 2 lanes | 1 | 80.0 | 80.0 % | 1.00 | 0.950 |');
    expect(page).toContain('| tls, 2 lanes × 4 | 1 (late) | 40.0 | 40.0 % | 1.00 | - |');
    expect(page).toContain('late: 2');
    expect(chart).toContain('40.0 Mbit/s');
  });

  it('take what arrived from iperf3, and both ends\' CPU', () => {
    expect(sampleOfIperf(JSON.stringify({ end: {
      sum_received: { bytes: 2e9, seconds: 10, bits_per_second: 1.6e9 },
      cpu_utilization_percent: { host_total: 30, remote_total: 50 },
    } }))).toEqual({ bytesPerSecond: 2e8, cpuSecondsPerGigabyte: 4 });
  });
});
