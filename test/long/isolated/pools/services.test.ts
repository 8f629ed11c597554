/** Pools with real BIND and Prometheus, without guests. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { poolLimits } from '../../../../contracts/pools/pool.ts';
import { labZone, startNameServer } from '../../../../lab/dns/name-server.ts';
import { freePort } from '../../../../runners/free-port.ts';
import { poolSite } from '../../../pools/pool-site.ts';
import { nameOf } from '../../../support/dns-site.ts';
import { describeWith, missingPrograms } from '../../../support/lab-needs.ts';

async function namedSite() {
  const site = await poolSite();
  const server = await startNameServer({ product: 'bind', directory: join(site.api.dir, 'dns'), records: [
    'mail A 192.0.2.250', 'old A 192.0.2.251', '_novacron.old TXT "novacron vm=pool/web"', '_novacron.vm TXT "novacron vm=web"'] });
  onTestFinished(server.stop);
  const useKey = (key: 'east' | 'narrow') =>
    site.ok(`PUT /v1/dns/zones/${labZone}`, { server: server.address, secretKey: readFileSync(server.keyPath(key), 'utf8'), ttl: '5min' });
  await useKey('east');
  return { ...site, useKey, lookUp: async (label: string) => (await server.resolver().resolve4(nameOf(label)).catch(() => [])).toSorted() };
}

describeWith('a pool', missingPrograms('named', 'prometheus'), () => {
  it('has exactly the serving members in DNS, and stops one only a TTL after its address has gone', async () => {
    const { create, run, ok, world, lookUp, useKey, vms } = await namedSite();
    await create({ min: 3, names: [nameOf('web')], shrinkAfter: '0s' });
    world.health.set('web-1', 'unhealthy').set('web-4', 'starting');
    await run(2, async () => expect(await lookUp('web')).toEqual(['192.0.2.12', '192.0.2.13']));
    world.health.clear();
    await run(2, async () => expect(await lookUp('web')).toHaveLength(3));
    const runningCount = async () => (await vms()).filter(({ desired }) => desired === 'running').length;
    await useKey('narrow');
    await ok('PATCH /v1/pools/web', { min: 2 });
    expect((await run(8)).problems).toEqual([expect.stringContaining('REFUSED')]);
    await useKey('east');
    await run(5.5);
    expect([await runningCount(), await lookUp('web')]).toEqual([3, ['192.0.2.12', '192.0.2.13']]);
    await run(0.5);
    expect(await runningCount()).toBe(2);
    await ok('DELETE /v1/pools/web');
    await run(8);
    expect([await vms(), await lookUp('web')]).toEqual([[], []]);
  });

  it('takes an offered name without a gap, leaves all others alone, and gives up one that it loses', async () => {
    const { create, run, ok, world, lookUp } = await namedSite();
    world.health.set('v1', 'starting');
    await create({ names: ['mail', 'vm', 'old'].map(nameOf) });
    expect(await lookUp('old')).toEqual(['192.0.2.251']);
    world.health.clear();
    expect((await run(1)).problems).toEqual([expect.stringContaining('mail.example.test has other records')]);
    expect(await Promise.all(['old', 'vm'].map(lookUp))).toEqual([['192.0.2.11', '192.0.2.12'], []]);
    await ok('PATCH /v1/pools/web', { names: [] });
    expect(await run(1)).toMatchObject({ state: 'steady' });
    expect(await Promise.all(['old', 'mail'].map(lookUp))).toEqual([[], ['192.0.2.250']]);
  });

  it('works at its largest sizes', async () => {
    const [{ create, run, ok, lookUp, setImage }, { namedSizeMax, sizeMax }] = [await namedSite(), poolLimits];
    await create({ min: namedSizeMax, max: namedSizeMax, names: [nameOf('web')], addresses: '198.18.0.1-198.18.1.254/16' });
    await run(5);
    await setImage('v2');
    expect(await run(2)).toMatchObject({ state: 'updating' });
    expect(await lookUp('web')).toHaveLength(namedSizeMax + 1);
    await setImage('v1');
    await ok('PATCH /v1/pools/web', { names: [], min: sizeMax, max: sizeMax });
    expect(await run(20)).toMatchObject({ state: 'steady', servingCount: sizeMax });
  });

  it('follows a query from and to zero, and holds while that gives no number', async () => {
    const [{ create, run, ok, parts, api }, address] = [await poolSite(), `127.0.0.1:${await freePort()}`];
    const prometheus = spawn('prometheus', ['--config.file=/dev/null', `--web.listen-address=${address}`, `--storage.tsdb.path=${api.dir}/tsdb`], { stdio: 'ignore' });
    onTestFinished(async () => void (prometheus.kill() && await once(prometheus, 'close')));
    await expect.poll(async () => (await fetch(`http://${address}/-/ready`)).ok, { timeout: 60_000 }).toBe(true);
    expect(await create({ min: 0, cpu: undefined, query: 'vector(2.1)', perMember: 0.3, shrinkAfter: '0s' })).toMatchObject({ size: 0 });
    expect((await run(3)).problems).toEqual([expect.stringContaining('no prometheusUrl')]);
    parts.prometheusUrl = `http://${address}`;
    expect(await run(3)).toMatchObject({ servingCount: 7, load: 0.3 });
    for (const query of ['sum(absent_metric)', '0 / 0', '1 / 0', '-1', 'sum(', 'vector(0)[5m:]']) {
      await ok('PATCH /v1/pools/web', { query });
      expect(await run(6), query).toMatchObject({ servingCount: 7, state: 'stuck' });
    }
    await ok('PATCH /v1/pools/web', { query: '0' });
    expect(await run(3)).toMatchObject({ members: [], state: 'steady' });
  });
});
