/**
 * The guides to the authority, the cluster key and chargeback, with mistakes, on three installed
 * control machines. One guest runs throughout, so each of its minutes must be charged once.
 */
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { monthAt, type CostReport } from '../../../contracts/chargeback/report.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import { softhsmPackages } from '../../../lab/machines/softhsm-packages.ts';
import { joinAsControl, placeFiles, whenComplete } from '../../../lab/scenarios/control-loss/cluster.ts';
import { avoidMonthEnd } from '../../chargeback/month-end.ts';
import { describeWith } from '../../support/lab-needs.ts';
import { missingForMachines } from '../../support/machines-demo.ts';
import { printed } from '../../support/released-machines.ts';

await avoidMonthEnd(60);

const stepMsMax = 1_500_000;
const patiently = { timeout: 300_000, interval: 5_000 };
/** All machines see it, as they would a network HSM. */
const tokens = '/var/lib/softhsm/tokens';
const inToken = '--pkcs11-module /usr/lib/softhsm/libsofthsm2.so --pkcs11-token vms --pin-file /etc/hsm/novacron-pin';
const [authority, keyPath] = ['novacron cert authority', '/etc/novacron/cluster.key'];

const succeeds = async (machine: Machine, script: string): Promise<string> => {
  const text = await printed(machine, script);
  expect(text).toMatch(/exit 0$/);
  return text;
};
const fails = async (machine: Machine, script: string, reason: RegExp): Promise<void> =>
  expect.soft(await printed(machine, script)).toMatch(new RegExp(`${reason.source}.*exit [1-9]$`, 's'));

describeWith('keys and chargeback on three control machines', missingForMachines(), () => {
  let tier: FastTier;
  let [h1, h2, h3] = [] as unknown as [Machine, Machine, Machine];
  let [projectedCost, token] = [0, ''];
  const onAll = (script: string, input?: string) => Promise.all(tier.machines.map((one) => one.run(script, input)));
  const rootsOn = (machine: Machine) => readFileSync(machine.path('/var/lib/novacron-authority/ca.pem'), 'utf8');
  const followed = (leader: Machine) => expect.poll(() => tier.machines.map(rootsOn), patiently).toEqual(tier.machines.map(() => rootsOn(leader)));
  const cost = async (machine: Machine): Promise<CostReport> => JSON.parse(await machine.run(
    'curl -fsS -H "Authorization: Bearer $(cat)" http://127.0.0.1:7480/v1/reports/chargeback?by=vm', token));
  const migrate = (to: Machine) => h1.run(`novacron migrate web --to ${to.name} --downtime-budget 5s --watch`);
  const certify = (machine: Machine, days: number) => succeeds(machine, `cd /media; ${authority} request >request.pem
    openssl x509 -req -in request.pem -CA corporate.pem -CAkey corporate.key -days ${days} -copy_extensions copy -out signed.pem
    ${authority} certify signed.pem`);

  /** A minute costs 1, so one that is dropped or doubled shows in the cost at the month's end. */
  const chargedOnce = (machine: Machine) => expect.poll(async () =>
    (await cost(machine)).rows.map((row) => Number(row.projectedCost)), patiently).toEqual([expect.closeTo(projectedCost, 2)]);
  async function nextSample(machine: Machine): Promise<void> {
    let first: number | undefined;
    await expect.poll(async () => {
      const hours = (await cost(machine)).rows[0]?.runningHours ?? 0;
      return hours > (first ??= hours);
    }, patiently).toBe(true);
  }

  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 3, shared: [tokens] });
    [h1, h2, h3] = [tier.machine(1), tier.machine(2), tier.machine(3)];
    cpSync(await softhsmPackages(), join(tier.media, 'debs'), { recursive: true });
    await onAll('DEBIAN_FRONTEND=noninteractive dpkg --install --skip-same-version --refuse-downgrade /media/debs/*.deb');
    // Holders then ask for the roots every 30 s.
    await h1.run('novacron init --certificate-life 30m');
    token = (await h1.run('novacron token create finance --role admin')).trim();
    await placeFiles(tier);
    await h1.run('novacron project set shop --segments default; cat >web.json; novacron vm create --spec web.json',
      JSON.stringify({ name: 'web', project: 'shop', vcpuCount: 1, memory: '192MiB', image: '/var/lib/novacron/images/small.qcow2' }));
    for (const machine of [h2, h3]) await joinAsControl(h1, machine);
    await whenComplete(h1);
  }, stepMsMax);
  afterEach(async ({ task }) => {
    if (task.result?.state !== 'fail') return;
    for (const machine of tier.machines.filter(({ isOn }) => isOn)) {
      await printed(machine, 'journalctl -o cat -n 25 -u novacron-authority -u novacron-renewal -u novacron-backup');
    }
  });
  afterAll(() => tier?.lower());

  it('sets prices and a budget on one machine, and reports on another', async () => {
    const setPrice = `novacron price set ${monthAt(Date.now())}-01 --vcpu-hour 60`;
    await fails(h1, setPrice, /needs a currency/);
    await fails(h2, 'novacron budget set shpo 120', /shpo/);
    await succeeds(h1, `${setPrice} --currency EUR; novacron budget set shop 120`);
    await nextSample(h1);
    projectedCost = Number((await cost(h1)).projectedTotal);
    await chargedOnce(h3);
    expect(await succeeds(h3, 'novacron report cost --month --by project')).toMatch(/\nshop +1 .* 120\.00\n/);
    expect(await succeeds(h3, 'novacron report cost --month --focus --account berlin >focus.csv; cat focus.csv')).toMatch(/berlin.*project\/shop/);
    expect(await succeeds(h3, 'novacron report oversized')).toContain('Not judged: 1 of 1');
    await expect.poll(() => h2.run('curl -fsS http://127.0.0.1:9467/metrics'), patiently).toMatch(/novacron_project_budget\{project="shop".*\} 120\n/);
  }, stepMsMax);

  it('wraps and rotates the cluster key, and notices a machine that lacks it', async () => {
    const hook = '#!/bin/sh\n[ $1 = wrap ] && way=-e || way=-d\nexec openssl enc $way -aes-256-cbc -pbkdf2 -pass file:$KMS\n';
    const [install, wrap] = ['cat >/usr/local/bin/kms-hook; chmod +x /usr/local/bin/kms-hook', 'novacron cluster key wrap --hook /usr/local/bin/kms-hook'];
    await h1.run(`${install}; openssl rand -hex -out /media/kms 32; cp ${keyPath} /media/plain.key`, hook);
    await fails(h1, `KMS=/media/kms ${wrap}`, /did not wrap/);
    await onAll(`${install}; systemctl stop novacron-backup.{timer,service}`, hook.replace('$KMS', '/media/kms'));
    await succeeds(h1, `${wrap}; novacron cluster key rotate; cp ${keyPath} /media; systemctl start novacron-backup`);
    await fails(h2, 'novacron cluster backup', /the last backup of h1 has another key/);
    for (const machine of [h2, h3]) await machine.run(`cp /media/cluster.key ${keyPath}`);
    await succeeds(h2, 'novacron cluster key show; novacron cluster backup --to /media/first-root');
  }, stepMsMax);

  it('loses no minute with a machine, for which a rotation then waits', async () => {
    await h3.vanish();
    await nextSample(h1);
    await succeeds(h1, `${authority} rotate`);
    await fails(h1, `${authority} retire`, /first run/);
    await fails(h1, `${authority} switch`, new RegExp(`waiting for .*authority/${h3.address}`));
    await fails(h1, `${authority} rotate --replace`, /the step of an authority is unknown/);
    await nextSample(h2);
    const { gaps } = await cost(h2);
    await chargedOnce(h2);
    await h3.boot();
    await whenComplete(h1);
    await nextSample(h3);
    await chargedOnce(h3);
    await expect.poll(async () => (await cost(h3)).gaps, patiently).toEqual(gaps);
    await followed(h1);
  }, stepMsMax);

  it('moves the root into SoftHSM and below another authority, with each step on another machine', async () => {
    await onAll('install -D -m 600 <(echo pin-5f1c9e) /etc/hsm/novacron-pin');
    await h1.run('softhsm2-util --init-token --free --label vms --pin pin-5f1c9e --so-pin officer');
    await fails(h1, `${authority} rotate ${inToken}`, /a rotation is under way/);
    await succeeds(h1, `${authority} rotate --replace ${inToken}`);
    await followed(h1);
    expect(await succeeds(h2, `${authority} show`)).toMatch(/novacron-pin cannot be read/);
    await onAll(`chown -R novacron-authority /etc/hsm/novacron-pin ${tokens}
      cat >hsm.conf; install -D -m 644 -t /etc/systemd/system/novacron-authority.service.d hsm.conf
      systemctl daemon-reload; systemctl restart novacron-authority`,
    `[Service]\nSupplementaryGroups=softhsm\nReadWritePaths=${tokens}\n`);
    await h1.run('cd /media; openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=corporate -keyout corporate.key -out corporate.pem');
    await certify(h1, 20);
    await expect.poll(() => printed(h2, `${authority} show`), patiently).toContain('certified by CN=corporate');
    const starts = () => onAll("systemctl show --property=InvocationID novacron-{api,authority,control,ledger,renewal,runner,temporal}");
    const before = await starts();
    await succeeds(h2, `${authority} switch --wait 5m`);
    await followed(h2);
    await succeeds(h3, `${authority} retire --wait 5m`);
    await expect.poll(() => h1.novacron('cert authority show'), patiently)
      .toMatchObject({ phase: 'settled', waitingFor: [], roots: [{ pkcs11: { token: 'vms' } }] });
    await migrate(h2);
    for (const { address } of tier.machines) await h1.run(`curl -fsS --cacert /media/corporate.pem https://${address}:7443/healthz`);
    expect(await starts()).toEqual(before);
    expect(await printed(h3, 'novacron status')).toMatch(/intermediate certificate expires in 19 days.*exit 7$/s);
    await certify(h2, 1_825);
    await expect.poll(() => printed(h3, 'novacron status'), patiently).toMatch(/exit 0$/);
    await succeeds(h3, 'novacron control list; novacron audit verify');
    await chargedOnce(h3);
  }, stepMsMax);

  it('restores a backup that is a step behind the hosts, and locks none of them out', async () => {
    expect(await succeeds(h1, `${authority} rotate --key-in-file`)).toContain('has not certified the new root');
    await succeeds(h1, `${authority} switch --wait 5m`);
    const { newest } = JSON.parse(await h1.run('cat /var/lib/novacron/cluster-backups/own.json'));
    await h1.run(`cp /var/lib/novacron/cluster-backups/${newest.name} /media/behind.backup`);
    await expect.poll(() => h1.novacron('cert authority show'), patiently).toMatchObject({ waitingFor: [] });
    const vmms = tier.vmmsOf(h2, 'web');
    await onAll('novacron services stop; rm -r /var/lib/novacron-*');
    const restore = 'novacron init --restore /media/behind.backup --key-file';
    await fails(h1, `${restore} /media/plain.key`, /does not open/);
    await fails(h1, 'novacron init --restore /media/first-root --key-file /media/cluster.key', /different roots/);
    await succeeds(h1, `${restore} /media/cluster.key`);
    await fails(h1, `${authority} rotate --replace`, /could lock hosts out.*restored from a backup/);
    for (const machine of [h2, h3]) await tier.join(machine);
    await succeeds(h1, `${authority} switch --wait 5m; ${authority} retire --wait 5m`);
    await expect.poll(() => h1.novacron('cert authority show'), patiently).toMatchObject({ phase: 'settled', waitingFor: [] });
    expect(tier.vmmsOf(h2, 'web')).toEqual(vmms);
    await migrate(h3);
    await chargedOnce(h1);
    expect(await succeeds(h1, 'novacron report cost --month')).toMatch(/ 120\.00\n/);
  }, stepMsMax);
});
