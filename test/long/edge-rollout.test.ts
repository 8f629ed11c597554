/** Rollouts in a cluster that `init` and `join --edge` have set up, through the CLI. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { Host, RolloutStatus } from '../../client/index.ts';
import { core, edge, EdgeSite } from '../../lab/scenarios/edge/edge-site.ts';
import { pollUntil } from '../../lib/poll.ts';
import { describeInLab } from '../support/lab-needs.ts';

describeInLab('rollouts with an edge host', () => {
  let site: EdgeSite;
  const rollOut = async (...args: string[]): Promise<RolloutStatus> =>
    (await site.json<{ rollout: RolloutStatus }>(core, 'rollout', 'start', ...args, '--soak', '0', '--watch')).rollout;
  const edgeSettings = (): string => readFileSync(join(site.dir(edge), 'host/settings.json'), 'utf8');

  beforeAll(async () => {
    site = await EdgeSite.raise();
    await site.install();
  });
  afterAll(() => site?.lab.lower());

  it('boots a local probe there', async () => {
    expect(await rollOut('filler=off', '--hosts', 'h2')).toMatchObject({
      hosts: { h2: 'changed' }, waves: [{ checks: [{ figure: 'boot', host: 'h2', verdict: 'pass' }] }] });
  });

  it('has no data on a core host without a partner', async () => {
    const { code, stdout } = await site.run(core, 'rollout', 'start', 'quic=off', '--hosts', 'h1', '--watch');
    expect([code, stdout]).toEqual([4, expect.stringContaining('no data, no other host can take the probe VM')]);
  });

  it('skips the host while it is absent, and it catches up on return', async () => {
    await site.cutLink();
    await pollUntil(async () => (await site.json<{ hosts: Host[] }>(core, 'host', 'list')).hosts
      .some(({ silent }) => silent), { timeoutMs: 120_000, intervalMs: 10_000 });
    expect((await rollOut('quic=off', '--round-trips', '0')).hosts).toEqual({ h1: 'changed', h2: 'deferred' });
    expect(edgeSettings()).not.toContain('flag.quic');
    await site.mendLink();
    expect(await pollUntil(() => edgeSettings().includes('"flag.quic":"off"'), { timeoutMs: 120_000 })).toBe(true);
  });

  it('does not reboot the host of the only ledger', async () => {
    const path = join(site.dir(core), 'etc/host.json');
    const hooks = { kernel: { command: ['true'], reboots: true } };
    writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), hooks }));
    for (const verb of ['stop', 'start']) await site.json(core, 'services', verb, '--dir', site.dir(core));
    const { code, stdout } = await site.run(core, 'rollout', 'start', 'maintenance=kernel', '--hosts', 'h1');
    expect([code, stdout]).toEqual([3, expect.stringContaining('h1 may not reboot: it runs the only ledger process')]);
  });
});
