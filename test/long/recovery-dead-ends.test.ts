/** After damage, an interrupted recovery or a deletion, the commands that a message names go on. */
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { MockActivityEnvironment } from '@temporalio/testing';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { hostName, vmName } from '../../contracts/identity.ts';
import type { TakenPoint } from '../../contracts/recovery/protection.ts';
import { pointText, restoredSpec } from '../../contracts/recovery/restore.ts';
import { mib } from '../../contracts/units.ts';
import { connectLabLedger } from '../../lab/compose.ts';
import { decryptSecrets, encryptSecrets, findRepository } from '../../lib/repository/registry.ts';
import { recoveryActivities } from '../../runners/control/recovery-activities.ts';
import { renewBranch } from '../../runners/host/recovery/replication/branch-renewal.ts';
import { restoreRecordPath } from '../../runners/hypervisor/disk/restore-record.ts';
import { diskPath } from '../../runners/hypervisor/vm-directory.ts';
import { flipBitOf } from '../repository/damage.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax } from '../support/move-stage.ts';
import { ProtectStage } from '../support/protect-stage.ts';

const vm = vmName('db');
const failed = (code: string, detail = '') => ({ failure: { code, detail: expect.stringContaining(detail) } });

describeInLab('ways on', () => {
  let stage: MoveStage, site: ProtectStage, plan: string, good: TakenPoint;
  const backup = async () => (await site.run('backup', vm))['point'] as TakenPoint;

  /** A VM that is killed while its disks fill can have no closing point. */
  async function handOver(): Promise<void> {
    await expect.poll(() => existsSync(restoreRecordPath(site.paths(stage.lab.host(1), vm))), { timeout: 120_000 }).toBe(false);
    await site.run('handover', plan, '--grace', '0');
  }

  async function createProtected(octet: number): Promise<void> {
    const { outside } = await stage.guest(
      { name: vm, octet, memoryMib: 128, disk: { format: 'raw', sizeBytes: 64 * mib, sourceImage: null } });
    await outside.close();
    await site.run('protect', vm, '--to', 'offsite', '--rpo', 'none');
  }

  /** The steps of a recovery, up to those of its host. */
  const recoverHalfWay = (tag: string, point = 'latest') => new MockActivityEnvironment().run(async () => {
    const ledger = connectLabLedger(stage.lab, stage.services, { role: 'control', name: 'control' });
    onTestFinished(() => ledger.close());
    const steps = recoveryActivities({ ledger, payloadKeysPath: stage.services.payloadKeysPath });
    const survey = await steps.surveyRecovery({ repository: 'offsite', vm, point });
    const claim = await steps.sealBranch({ survey, tag, target: 'h1', evidence: { kind: 'planned', statement: null } });
    await steps.recordRecovery({ ...claim, host: hostName('h1'), spec: restoredSpec(survey.point.spec) });
  });

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 1 });
    site = await ProtectStage.on(stage);
    writeFileSync(plan = join(stage.lab.directories.data, 'plan.yaml'), '{name: db, repository: offsite, vms: [{name: db}]}');
    await createProtected(151);
  }, stageMsMax);
  afterAll(() => stage?.lower(), stageMsMax);

  it('gives a running writer the repository\'s new settings', async () => {
    const [entry, keys] = [await findRepository(stage.ledger, 'offsite'), stage.services.payloadKeysPath];
    const secrets = encryptSecrets({ ...decryptSecrets(entry, keys), key: '0'.repeat(64) }, keys);
    await stage.ledger.propose([{ kind: 'add-repository', repository: { ...entry, secrets, keyShares: undefined }, replacesSettings: true }]);
    expect(await site.untilStatus(vm, ({ state }) => state === 'failing')).toMatchObject(failed('repository/key'));
    await stage.ledger.propose([{ kind: 'add-repository', repository: entry }]);
    await site.untilStatus(vm, ({ state }) => state === 'replicating');
  });

  it('protects a VM on a new branch after its old one was deleted', async () => {
    const { branch } = await backup();
    await site.run('unprotect', vm);
    await (await site.repository()).deleteBranch({ vm, branch });
    expect(await site.run('protect', vm, '--rpo', 'none')).not.toMatchObject({ point: { branch } });
  });

  it('shows a corrupt chain, hands nothing over on it, and replaces it by a full copy', async () => {
    const [first] = await site.points(vm);
    await backup();
    flipBitOf(site.directory, first!);
    expect(await site.ask('handover', plan)).toMatchObject(failed('repository/damaged', '--full-copy'));
    expect(await stage.entry(vm)).toMatchObject({ desired: 'running' });
    await site.untilStatus(vm, ({ state, missed }) => state === 'failing' && missed !== null);
    await site.run('protect', vm, '--full-copy');
    await site.untilStatus(vm, ({ state, missed }) => state === 'replicating' && missed === null);
  });

  it('keeps the VM running if a full copy is interrupted after its seal', async () => {
    const entry = await stage.entry(vm);
    const branch = await renewBranch(await site.repository(), async () => entry, { vm, protection: entry.protection!, unique: 'x' });
    await stage.killAndRestart('host-h1');
    expect(await site.ask('backup', vm)).toMatchObject(failed('replication/ended'));
    expect(await site.run('protect', vm)).toMatchObject({ point: { branch, consistency: 'crash' } });
    expect(await stage.entry(vm)).toMatchObject({ epoch: entry.epoch, desired: 'running' });
  });

  it('seals nothing for a point that does not open, and recovers to a snapshot', async () => {
    await site.run('vm', 'snapshot', 'create', vm, 'one');
    good = await backup();
    const bad = await backup();
    await handOver();
    flipBitOf(site.directory, bad);
    expect(await site.ask('recover', plan)).toMatchObject(failed('repository/damaged', `${pointText(good)} opens`));
    expect((await (await site.repository()).findSeal(bad)).seal).toBeNull();
    expect(await site.run('recover', plan, '--point', 'snapshot:one', '--yes')).toMatchObject({ vms: [{ state: 'healthy' }] });
    expect(await site.run('recover', plan, '--point', pointText(good), '--yes'))
      .toMatchObject({ vms: [{ warnings: [{ code: 'recovery/started' }] }] });
  });

  it.each(['kept', 'no'])('changes the point of an unstarted recovery with %s disks', async (disks) => {
    await handOver();
    if (disks === 'no') {
      await site.run('vm', 'delete', vm, '--yes');
      await recoverHalfWay('deleted');
      await site.run('vm', 'delete', vm, '--yes');
    }
    await recoverHalfWay(disks);
    expect(await site.ask('recover', plan, '--point', pointText(good))).toMatchObject(failed('recovery/unconfirmed'));
    expect(await site.run('recover', plan, '--point', pointText(good), '--yes')).toMatchObject({ vms: [{ state: 'healthy' }] });
    expect((await stage.entry(vm)).recovery?.point).toMatchObject({ branch: good.branch, sequence: good.sequence });
  });

  it('returns to the newest point from an unstarted recovery to an earlier one', async () => {
    await handOver();
    const [{ branch, sequence } = good] = await site.points(vm);
    await recoverHalfWay('earlier', pointText(good));
    expect(await site.ask('recover', plan)).toMatchObject(failed('recovery/unconfirmed'));
    await site.run('recover', plan, '--point', 'latest', '--yes');
    expect((await stage.entry(vm)).recovery?.point).toMatchObject({ branch, sequence });
  });

  it('names the way by which a deleted VM returns with its addresses and snapshots', async () => {
    const { nics } = (await stage.entry(vm)).spec;
    await site.run('vm', 'delete', vm, '--yes');
    expect(await site.ask('restore', vm, '--point', 'latest', '--from', 'offsite', '--yes'))
      .toMatchObject(failed('vm/unknown', 'novacron recover plan.yaml'));
    await expect.poll(() => site.ask('recover', plan, '--fence', 'it was deleted', '--yes'),
      { timeout: 120_000, interval: 5_000 }).toMatchObject({ ok: true });
    expect((await stage.entry(vm)).spec.nics).toEqual(nics);
    expect((await site.run('vm', 'snapshot', 'list', vm))['snapshots']).toEqual([expect.not.objectContaining({ earlierVm: true })]);
  });

  it('keeps a deleted VM\'s snapshots from a new VM of its name', async () => {
    await site.run('vm', 'delete', vm, '--yes');
    await createProtected(152);
    expect(await site.run('points', vm, '--limit', '2')).toMatchObject(
      { points: [expect.not.objectContaining({ earlierVm: true }), { earlierVm: true }] });
    expect(await site.ask('vm', 'snapshot', 'revert', vm, 'one', '--yes')).toMatchObject(failed('restore/earlier-vm'));
    expect(await site.ask('vm', 'snapshot', 'delete', vm, 'one')).toMatchObject(failed('restore/earlier-vm'));
    await site.run('vm', 'snapshot', 'create', vm, 'one');
    expect(await site.run('vm', 'snapshot', 'revert', vm, 'one', '--yes', '--earlier-vm', '--grace', '0'))
      .toMatchObject({ point: { branch: good.branch } });
  });

  const create = (name: string) => {
    const file = join(stage.lab.directories.data, `${name}.yaml`);
    writeFileSync(file, `{name: ${name}, memory: 64M, disks: [{size: 8M}], nics: []}`);
    return site.run('vm', 'create', '--spec', file, '--no-start');
  };

  it('tells a new VM of what was set for its name, and drills no points of the old one', async () => {
    const protect = () => site.run('protect', 'web', '--to', 'offsite', '--rpo', 'none');
    const noticing = (text: string) => ({ notices: expect.arrayContaining([expect.stringContaining(text)]) });
    await create('web');
    await site.run('schedule', 'create', 'backup', 'web', '--every', '300d');
    await site.ask('schedule', 'trigger', 'backup-web', '--watch');
    await expect.poll(() => site.ask('status'), { timeout: 60_000 })
      .toMatchObject({ exitCode: 9, scheduleProblems: [{ name: 'backup-web', problem: 'its latest firing failed' }] });
    await protect();
    await site.run('retention', 'set', 'offsite', 'all:1h', '--vm', 'web', '--yes');
    expect(await site.run('vm', 'delete', 'web', '--yes')).toMatchObject(noticing('backup-web'));
    expect(await create('web')).toMatchObject(noticing('backup-web'));
    expect(await site.ask('status')).toMatchObject({ scheduleProblems: [{ problem: expect.stringContaining('an earlier web') }] });
    writeFileSync(plan, '{name: web, repository: offsite, vms: [{name: web}]}');
    expect(JSON.stringify(await site.ask('drill', 'run', plan))).toContain('are of another web');
    expect(await protect()).toMatchObject(noticing('all:1h of any VM named web'));
  });

  it('removes a disk that a wrong name has added', async () => {
    await create('app');
    await site.run('protect', 'app', '--to', 'offsite', '--rpo', 'none');
    await site.run('vm', 'edit', 'app', 'disks.root.size=16M');
    const file = diskPath(site.paths(stage.lab.host(1), vmName('app')), 'root');
    expect(await site.ask('vm', 'edit', 'app', 'disks.root=')).toMatchObject(failed('input/invalid', '--discard-disks root'));
    await site.run('backup', 'app');
    expect(existsSync(file)).toBe(true);
    await site.run('vm', 'edit', 'app', 'disks.root=', '--discard-disks', 'root,disk0');
    expect(existsSync(file)).toBe(false);
    expect(await site.run('vm', 'resize', 'app', 'disk0', '+64M')).toMatchObject({ changes: [{ to: 72 * mib }] });
    await site.run('backup', 'app');
  });
});
