/** The rarer paths of protection and recovery, one after the other with one VM and two sites. */
import { randomBytes } from 'node:crypto';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { vmName } from '../../../contracts/identity.ts';
import type { TakenPoint } from '../../../contracts/recovery/protection.ts';
import type { RecoveryRow } from '../../../contracts/recovery/recovery.ts';
import { mib } from '../../../contracts/units.ts';
import { specOf } from '../../../lab/bench/engines/direct.ts';
import { imageDirectory } from '../../../lab/compose.ts';
import { powerOff, powerOn } from '../../../lab/faults/inject/power.ts';
import { placeGuestImage } from '../../../lab/guest-image.ts';
import { CopyWatch } from '../../../lab/scenarios/dr/copy-watch.ts';
import { RecoverySites, repository } from '../../../lab/scenarios/dr/recovery-sites.ts';
import type { Site } from '../../../lab/scenarios/dr/recovery-sites.ts';
import { describeInLab } from '../../support/lab-needs.ts';

const [vm, address] = [vmName('db'), '198.18.1.20'];
const waiting = { timeout: 90_000, interval: 500 };
type Rows = { vms: [RecoveryRow] };

describeInLab('protection and recovery options', () => {
  let sites: RecoverySites, home: Site, away: Site, copies: CopyWatch, plan: string;
  const redis = (command: string): Promise<string> => sites.askRedis(address, command);
  const untilState = (value: string): Promise<void> =>
    expect.poll(() => redis('GET state'), waiting).toContain(`\r\n${value}\r\n`);
  const setState = (value: string): Promise<void> =>
    expect.poll(() => redis(`SET state ${value}`), waiting).toBe('+OK\r\n+OK\r\n');

  beforeAll(async () => {
    sites = await RecoverySites.raise();
    copies = new CopyWatch(sites.labs);
    [home, away] = await sites.compose({ link: { rateBytesPerSecond: null, rttMs: 10, lossShare: 0 } });
    const image = placeGuestImage(imageDirectory(home.lab));
    const spec = specOf({ vm, image, guest: {
      address: `${address}/24`, macAddress: '52:4e:43:00:02:01', vcpuCount: 1,
      memoryBytes: 192 * mib, diskBytes: 64 * mib,
      commandLine: `${image.kernelCommandLine} novacron.ip=${address}/24 novacron.pattern=1M`,
    } });
    plan = home.file('plan', { name: 'shop', repository, vms: [{ name: vm, checks: [{ tcp: 6379 }] }] });
    await home.run('vm', 'create', '--spec', home.file(vm, { ...spec, failover: 'automatic' }));
    await home.run('protect', vm, '--to', repository, '--fencing', 'witness');
  }, 300_000);
  afterAll(async () => {
    copies.close();
    await sites.lower();
  }, 120_000);

  it('starts a full copy under witness fencing, and the VM runs on', async () => {
    const before = await home.ledger.readVm(vm);
    await home.run('protect', vm, '--full-copy');
    const after = await home.ledger.readVm(vm);
    expect(after?.protection).toEqual({ ...before?.protection, branch: expect.not.stringMatching(`${before?.protection?.branch}`) });
    await setState('renewed');
    expect(after?.epoch).toBe(before?.epoch);
  }, 300_000);

  it('ends witness fencing without the store only by force, and the paused VM runs again', async () => {
    await setState('first');
    const mend = await sites.cutFromStore(home);
    expect(await home.attempt('unprotect', vm)).toMatchObject(
      { failure: { code: 'repository/unreachable', detail: expect.stringContaining('--force') } });
    await expect.poll(() => redis('PING').catch(() => ''), waiting).toBe('');
    await home.run('unprotect', vm, '--force');
    await untilState('first');
    await mend();
  }, 300_000);

  it('switches witness fencing off while the store is there', async () => {
    await home.run('protect', vm, '--fencing', 'witness');
    await home.run('protect', vm, '--fencing', 'manual');
    const { protection } = await home.ledger.readVm(vm) ?? {};
    expect(protection?.fencing).toBe('manual');
    expect(protection).not.toHaveProperty('witnessEnding');
  }, 300_000);

  it.each(['the store returns', 'it is unprotected'])('holds a VM after a reboot until %s', async (end) => {
    const host = home.lab.host(1);
    await powerOff(home.lab, host);
    const mend = await sites.cutFromStore(home);
    await powerOn(home.lab, host);
    expect(await home.attempt('vm', 'start', vm)).toMatchObject({ failure: { code: 'recovery/held' } });
    expect(copies.sample()).toEqual([]);
    await (end === 'the store returns' ? mend() : home.run('unprotect', vm));
    await untilState('first');
    if (end === 'it is unprotected') await mend();
  }, 300_000);

  it('recovers to an earlier time, but only if the loss is confirmed', async () => {
    await home.run('protect', vm);
    await setState('good');
    const { point: stored } = await home.run<{ point: TakenPoint }>('backup', vm);
    const good = new Date(stored.capturedAtMs).toISOString();
    await setState('ruined');
    await home.run('handover', plan);
    const refusals = await Promise.all([good, '2h ago', 'yesterday'].map(async (point) =>
      (await away.attempt('recover', plan, '--point', point)).failure?.code));
    expect(refusals).toEqual(['recovery/unconfirmed', 'repository/no-point', 'input/invalid']);
    expect(await away.run('recover', plan, '--point', good, '--yes'))
      .toMatchObject({ vms: [{ state: 'healthy', fencing: 'planned', survey: { isNewest: false } }] });
    await untilState('good');
  }, 300_000);

  it('prefetches while the VM runs elsewhere, and then fails back with only the rest', async () => {
    const filler = Array.from({ length: 100 }, (_, n) => `SET k${n} ${randomBytes(20_000).toString('hex')}`);
    for (const line of filler) await redis(line);
    await away.run('backup', vm);
    const { vms: [early] } = await home.run<Rows>('recover', plan, '--prefetch');
    expect(early.state).toBe('unchanged');
    expect(early.reused?.changedBytes).toBeGreaterThan(3 * mib);
    await setState('last');
    expect(await away.run('handover', plan, '--grace', '1ms')).toMatchObject({ vms: [{ warnings: [{ code: 'vm/power-cut' }] }] });
    const { vms: [late] } = await home.run<Rows>('recover', plan);
    expect(late.state).toBe('healthy');
    expect(late.reused?.changedBytes).toBeLessThan(mib);
    await untilState('last');
    expect(await redis('GET k99')).toContain(filler[99]?.slice('SET k99 '.length));
    expect(copies.takeCountMax(vm)).toBe(1);
  }, 300_000);
});
