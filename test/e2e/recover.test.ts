/** A host is lost in a living site, its VM is recovered, and the host returns. Then a handover. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { RecoveryRow } from '../../contracts/recovery/recovery.ts';
import { mib } from '../../contracts/units.ts';
import { nowMs } from '../../lab/client/gaps.ts';
import { powerOff, powerOn } from '../../lab/faults/inject/power.ts';
import { CopyWatch } from '../../lab/scenarios/dr/copy-watch.ts';
import { addGuestAddress } from '../../lab/scenarios/dr/recovery-sites.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';
import { ProtectStage } from '../support/protect-stage.ts';

const waiting = { timeout: 90_000, interval: 200 };

describeInLab('recovery from a repository', () => {
  let stage: MoveStage;
  let copies: CopyWatch;

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2 });
    copies = new CopyWatch([stage.lab]);
  }, stageMsMax);
  afterAll(async () => {
    copies.close();
    await stage.lower();
  }, stageMsMax);

  it('continues a lost host\'s VM from its newest point, and salvages the rest', async () => {
    const { lab } = stage;
    const [lost, other] = [lab.host(1), lab.host(2)];
    await addGuestAddress(other, 3);
    const [site, { vm, outside }] = await Promise.all([ProtectStage.on(stage), stage.guest({
      name: 'db', octet: 151, disk: { format: 'raw', sizeBytes: 64 * mib, sourceImage: null } })]);
    const plan = join(lab.directories.data, 'plan.yaml');
    writeFileSync(plan, 'name: shop\nrepository: offsite\nvms: [{name: db, checks: [{tcp: 6379}]}]\n');
    await outside.startWriting();
    await site.run('protect', vm, '--to', 'offsite', '--rpo', 'none');
    const acked = (await outside.report()).ackedWrites;
    await expect.poll(async () => (await outside.report()).ackedWrites, waiting).toBeGreaterThan(acked + 50);
    await outside.stopWriting();
    await powerOff(lab, lost);
    const killedAtMs = nowMs();

    const silence = async () => (await stage.ledger.listHosts()).find(({ facts }) => facts.name === lost.name)?.silentForMs;
    await expect.poll(silence, waiting).toBeGreaterThan(20_000);
    const [unfenced, unconfirmed] = await Promise.all([
      site.ask('recover', plan, '--yes'), askOperator(stage, 'recover', plan, '--fence', 'power is off')]);
    expect(unfenced).toMatchObject({ exitCode: 3, failure: { code: 'recovery/unfenced' } });
    expect(unconfirmed).toMatch(/db +\S+Z +writes of the last .*h1 last seen .* your word +h2\n.*unconfirmed/);
    const [row] = (await site.run('recover', plan, '--fence', 'power is off', '--yes'))['vms'] as RecoveryRow[];
    expect(row).toMatchObject({ state: 'healthy', host: other.name, fencing: 'manual', reused: null });
    const missing = await outside.lostWriteTimes();
    expect(missing.length).toBeGreaterThanOrEqual(50);
    expect(missing.filter((atMs) => atMs < (row?.survey?.pointTakenAtMs ?? killedAtMs))).toEqual([]);

    await Promise.all([powerOn(lab, lost), site.run('handover', plan)]);
    expect(await site.ask('vm', 'start', vm)).toMatchObject({ failure: { code: 'ownership/refused' } });
    expect(await site.run('recover', plan)).toMatchObject({
      vms: [{ state: 'healthy', host: other.name, fencing: 'planned' }] });
    expect(await outside.lostWriteTimes()).toEqual(missing);
    await stage.expectClean(lost, vm, waiting.timeout);
    const salvage = (await (await site.repository()).listBranches(vm)).filter((branch) => branch.salvage);
    expect(salvage).toMatchObject([{ parent: { branch: row?.survey?.point.branch } }]);
    expect(salvage[0]?.newest?.changedBytes).toBeGreaterThan(0);
    expect(copies.takeCountMax(vm)).toBe(1);
  }, 2 * stageMsMax);
});
