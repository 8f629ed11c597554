/** Alertmanager's webhook. The long test console/moves has the real sender and a drain. */
import { expect, it, onTestFinished } from 'vitest';
import { localApi } from './local-api.ts';

async function receiver(alerts: object) {
  const api = await localApi({ alerts: { actions: { DiskFailing: 'cordon' }, ...alerts } });
  onTestFinished(api.close);
  return {
    ...api,
    notify: async (host: string | undefined, { alertname = 'DiskFailing', status = 'firing' } = {}) => (
      await api.admin('POST /v1/alerts', { version: '4', groupKey: '{}', alerts: [
        { status, labels: { alertname, host }, fingerprint: `f-${host}`, startsAt: '2026-01-01T00:00:00Z' }] })
    ).body.results.map(({ result, detail }: { result: string; detail?: string }) => detail ?? result),
    cordoned: async () => (await (await api.backend.ledger()).listHosts())
      .filter(({ cordoned }) => cordoned).map(({ facts }) => facts.name),
  };
}

it('changes nothing by default', async () => {
  const { notify, cordoned } = await receiver({});
  expect(await notify('h1')).toEqual(['dry-run']);
  expect(await cordoned()).toEqual([]);
});

it('acts once for each alert, and within the hourly limit', async () => {
  const { notify, cordoned, admin, clock, token, url } = await receiver({ dryRun: false, actionsPerHour: 1 });
  const secret = await token({ role: 'operator' });
  expect((await Promise.all([notify('h1'), notify('h1')])).flat().toSorted()).toEqual(['repeated', 'started']);
  expect(await notify('h2')).toEqual(['over-limit']);
  expect(await cordoned()).toEqual(['h1']);
  await admin('POST /v1/hosts/h1/uncordon');
  expect(await notify('h1')).toEqual(['repeated']);
  expect(await cordoned()).toEqual([]);

  clock.aheadMs = 3_601_000;
  await fetch(`${url}/v1/alerts`, { method: 'POST', headers: { authorization: `Bearer ${secret}` },
    body: JSON.stringify({ alerts: [
      { status: 'firing', labels: { alertname: 'DiskFailing', host: 'h2' }, fingerprint: 'f', startsAt: '' }] }) });
  expect(await cordoned()).toEqual(['h2']);
});

it('ignores other and resolved alerts, and says what is wrong with a label', async () => {
  const { notify, cordoned } = await receiver({ dryRun: false });
  expect(await notify('h1', { alertname: 'constructor' })).toEqual([]);
  expect(await notify('h1', { status: 'resolved' })).toEqual([]);
  expect(await notify(undefined)).toEqual([expect.stringContaining('no label `host`')]);
  expect(await notify('h1:9100')).toEqual([expect.stringContaining('h1:9100')]);
  expect(await cordoned()).toEqual([]);
});
