/** A year of points and 5,000 protected VMs in the page, with the real API and ledger but no host. */
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { storeRules } from '../../../../client/recovery/retention.ts';
import { readPolicy } from '../../../../lib/repository/policy.ts';
import { localApi, type LocalApi } from '../../../api/local-api.ts';
import { sender } from '../../../api/requests.ts';
import { day, described, hour, noise, openWriter, simulatedRepository } from '../../../repository/fixtures.ts';
import { openBrowser, type Browser } from '../../../support/browser.ts';
import { describeWith, missingPrograms } from '../../../support/lab-needs.ts';

describeWith('points in the page', missingPrograms('chromium'), () => {
  let web: Browser;
  let api: LocalApi;
  let token: string;
  const open = (fragment: string) => web.page.goto(`${api.url}/#/${fragment}`);
  beforeAll(async () => {
    web = await openBrowser({ checksAccessibility: true });
    api = await localApi();
    token = await api.token({ name: 'ann', role: 'admin' });
    await web.page.goto(`${api.url}/#token=${token}`);
    await web.sees('Sign out');
  });
  afterEach(({ task }) => web.check(task));
  afterAll(() => Promise.all([web.close(), api.close()]));

  it('finds a point in a year, and previews, changes and undoes the retention', async () => {
    const { page, click, sees, fill } = web;
    const { repository, store, access: { url, endpoint, key } } = await simulatedRepository();
    const nowMs = Date.now();
    const every = (stepMs: number, count: number) => Array.from({ length: count }, (_, at) => nowMs - (at + 0.5) * stepMs);
    const times = [...every(7 * day, 52), ...every(day + 1_000, 60), ...every(hour, 48)].sort((a, b) => a - b);
    store.nowMs = times[0]!;
    const writer = await openWriter(repository);
    for (const capturedAtMs of times) {
      store.nowMs = capturedAtMs;
      await writer.write({ disk: 'root', sizeBytes: 1 << 20, offset: 0, data: noise(capturedAtMs, 4_096) });
      await writer.commit(described({ capturedAtMs }));
    }
    store.nowMs = nowMs;
    const policy = await readPolicy(repository, [{ everyMs: 0, keepMs: 400 * day }]);
    await storeRules({ name: 'offsite', repository, policy }, policy.rules, policy.rules);
    await open('repositories');
    await click('button', 'Add repository…');
    await fill({
      'Name': 'offsite', 'Store': 'S3', 'Location': url, 'Endpoint': endpoint!, 'Access key ID': 'ann', 'Secret access key': 'unchecked',
      'It exists already, and I have its key': true, 'Key': key });
    await click('button', 'Add repository');
    await sees('offsite was opened');
    await click('button', 'Close');
    await click('link', 'offsite');
    await click('button', 'Measure');
    await click('link', 'db');
    await sees('160 points in all');
    const firstAgeDays = async () => (nowMs - Date.parse((await page.locator('td').first().textContent())!)) / day;
    const ageDays = () => expect.poll(firstAgeDays, { timeout: 60_000 });
    await web.control('slider', 'Timeline').click();
    await ageDays().toSatisfy((days: number) => days > 170 && days < 195);
    await web.illustrate('timeline');
    await page.keyboard.press('Home');
    await ageDays().toBeGreaterThan(350);
    await click('button', 'Newest');
    await click('button', 'Older');
    await ageDays().toBeCloseTo(8.5 / 24);
    await fill({ 'Up to': '2001-01-01T00:00' });
    await sees('No point is that old');

    await open('repositories/offsite');
    await click('button', 'Change retention…');
    await fill({ Keep: 'all:1h,1d:6m' });
    await click('button', 'Review');
    await sees('m is ambiguous');
    await fill({ Keep: 'all:1h,daily:7,monthly:12' });
    await click('button', 'Review');
    await sees(/This deletes 1\d\d points/);
    await web.illustrate('retention');
    await fill({ Keep: 'all:1h,daily:7,monthly:6' });
    await click('button', 'Review');
    await click('button', 'Change retention');
    await sees('The retention is changed');
    await click('button', 'Close');
    await sees('Every point for 1 hour, one every day for 7 days, 6 monthly');
    await web.look('repository');
    await click('button', 'Undo…');
    await web.submit('Undo');
    await page.getByText('6 monthly').waitFor({ state: 'detached' });
    await click('button', 'Check…');
    await click('button', 'Check');
    await sees('opens for 1 of 1 VM');
    await click('button', 'Close');
  });

  it('refuses a repository with a bad key, place or credentials, and repeats no secret', async () => {
    const secretKey = 'ab'.repeat(32);
    const bucket = { location: 's3://points', endpoint: api.url };
    for (const [fields, detail] of [
      [{ secretKey: `${secretKey}0` }, 'secretKey: not valid, expected 64 hex digits'],
      [{ location: 'here' }, 'absolute path'], [{}, 'holds other files'],
      [{ ...bucket, secretCredentials: { aws_access_key_id: 'a', aws_secret_access_key: secretKey, other: 'x' } }, 'takes aws_access_key_id and'],
    ] as const) {
      const { status, body } = await sender(api.url, token)('POST /v1/repositories', { name: 'new', location: api.dir, secretKey, ...fields });
      expect([status, body.detail]).toEqual([400, expect.stringContaining(detail)]);
      expect(JSON.stringify(body)).not.toContain('abababab');
    }
    expect(JSON.stringify((await sender(api.url, token)('GET /v1/audit')).body)).not.toContain('abababab');
  });

  it('shows the one VM in trouble first among 5,000, whose states are made up', async () => {
    const items = Array.from({ length: 5_000 }, (_, at) => ({
      vm: `vm-${at}`, host: 'h1', repository: 'offsite', state: 'replicating', rpoMs: 5_000, pointAgeMs: 900, lagMs: 900,
      failure: null, progress: null, missed: at === 4_321 ? { sinceMs: 0, reason: 'the store is slow' } : null }));
    await web.page.route('**/v1/protections', (route) => route.fulfill({ json: { items, nextCursor: null } }));
    await open('protection');
    await web.sees('4,900 left');
    expect(await web.row('vm-').first().textContent()).toContain('the store is slow');
    await web.fill({ Filter: 'vm-4999' });
    await web.sees('vm-4999');
    expect(await web.row('vm-').count()).toBe(1);
  });
});
