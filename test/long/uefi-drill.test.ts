/** The stock Debian guest boots from a point by UEFI, with its variables, its seed and its agent. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { runLifecycle } from '../../client/temporal/lifecycle.ts';
import { hostName, vmName } from '../../contracts/identity.ts';
import { imageDirectory } from '../../lab/compose.ts';
import { placeDebianImage } from '../../lab/debian-guest/image.ts';
import { debianBootMsMax, debianSpec, labSshKey } from '../../lab/debian-guest/spec.ts';
import { buildMsMax } from '../../lab/machines/cached-folder.ts';
import { describeWith, missingForLab, missingPrograms } from '../support/lab-needs.ts';
import { MoveStage } from '../support/move-stage.ts';
import { ProtectStage } from '../support/protect-stage.ts';

const [vm, copy] = [vmName('debian'), vmName('copy')];
const variableName = Buffer.from('NovaCronTest\0', 'utf16le');

/** Writes a non-volatile variable as the first of an empty OVMF store. */
function addVariable(path: string): void {
  const header = Buffer.alloc(60);
  header.set([0xaa, 0x55, 0x3f, 0, 7]);
  header.writeUInt32LE(variableName.length, 36);
  header.writeUInt32LE(1, 40);
  const store = readFileSync(path);
  store.set(Buffer.concat([header.fill(1, 44), variableName, Buffer.of(1)]), 0x64);
  writeFileSync(path, store);
}

describeWith('a UEFI guest', [...missingForLab(), ...missingPrograms('mmdebstrap')], () => {
  let stage: MoveStage, site: ProtectStage;
  const pathsOf = (name: typeof vm) => site.paths(stage.lab.host(1), name);

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 1 });
    const spec = debianSpec({
      name: vm, image: await placeDebianImage(imageDirectory(stage.lab), console.info),
      firmware: 'uefi', sshKey: await labSshKey(stage.lab),
      nic: { macAddress: '52:54:00:12:34:59', address: '198.18.1.59/24' },
    });
    const { outcome } = await runLifecycle(stage.client, { step: 'create', input: {
      version: 1, spec: { ...spec, guestAgent: true }, host: hostName('h1'),
      request: stage.freshRequest(), start: false } });
    expect(outcome).toMatchObject({ kind: 'completed' });
    site = await ProtectStage.on(stage);
    addVariable(pathsOf(vm).firmwareVars);
    await site.run('protect', vm, '--to', 'offsite', '--rpo', 'none');
  }, buildMsMax);
  afterAll(() => stage?.lower());

  it('is restored with the variables of its point', async () => {
    await site.run('restore', vm, '--point', 'latest', '--as', copy);
    await site.run('vm', 'stop', copy, '--grace', '0');
    expect(readFileSync(pathsOf(copy).firmwareVars).includes(variableName)).toBe(true);
  });

  it('passes a drill: its agent answers, and cloud-init gives it the original\'s name', async () => {
    const plan = join(stage.lab.directories.data, 'plan.json');
    writeFileSync(plan, JSON.stringify({ name: 'uefi', repository: 'offsite', verify: false,
      vms: [{ name: vm, timeout: debianBootMsMax, checks: [{ agent: true }, { console: 'debian login:' }] }] }));
    expect(await site.run('drill', 'run', plan)).toMatchObject({ report: { outcome: 'passed',
      sites: [{ leftovers: [], vms: [{ checks: [{ passed: true }, { passed: true }] }] }] } });
  }, buildMsMax);
});
