/** An encrypted VM keeps its data through every operation, and no host's disk shows any of it. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { vmName } from '../../contracts/identity.ts';
import type { RecoveryRow } from '../../contracts/recovery/recovery.ts';
import { mib } from '../../contracts/units.ts';
import { runCommand } from '../../lab/command.ts';
import { hostStateDirectory, imageDirectory } from '../../lab/compose.ts';
import { cutLink, loseVolatileState, powerOff, powerOn } from '../../lab/faults/inject/power.ts';
import { processesOfLab } from '../../lab/processes.ts';
import { RecoverySites, repository, type Site } from '../../lab/scenarios/dr/recovery-sites.ts';
import { filesWithMarkers, newMarker, searchForPlaintext } from '../../lab/scenarios/plaintext-search.ts';
import { pollUntil } from '../../lib/poll.ts';
import { restoreRecordPath } from '../../runners/hypervisor/disk/restore-record.ts';
import { plainForm } from '../../runners/hypervisor/encryption/small-files.ts';
import { sealedKeyPath } from '../../runners/hypervisor/encryption/vm-keys.ts';
import { vmPaths } from '../../runners/hypervisor/vm-directory.ts';
import { findVmms } from '../../runners/hypervisor/vmm-processes.ts';
import { buildDeviceGuest, inGuest, tpmSecret } from '../support/device-guest.ts';
import { readImage, writeMarker } from '../support/disk-markers.ts';
import { describeWith, missingForLab, missingPrograms } from '../support/lab-needs.ts';
import { stageMsMax, until } from '../support/move-stage.ts';
import { RestoreStage } from '../support/restore-stage.ts';

const needs = [...missingForLab(), ...missingPrograms('swtpm')];

describeWith('an encrypted VM', needs, () => {
  let lab: RestoreStage;
  beforeAll(async () => { lab = await RestoreStage.raise(2, { baselines: true }); }, stageMsMax);
  afterAll(() => lab?.lower(), stageMsMax);

  const filesWith = async (...markers: string[]) =>
    (await filesWithMarkers(lab.stage.lab, markers, [lab.store])).flat();
  const pathsOf = async (vm: string) =>
    lab.paths(vm, Number((await lab.stage.entry(vmName(vm))).owner?.slice(1)));
  const refusal = async (...words: string[]) => {
    const { code, out, err } = await lab.novacron(...words);
    expect(code).not.toBe(0);
    return out + err;
  };

  const write = async (vm: string, disk: string, offset: number, marker: string) =>
    writeMarker(await pathsOf(vm), disk, offset, marker);
  const imageOf = (content: Buffer): string => {
    const path = join(imageDirectory(lab.stage.lab), `${newMarker()}.raw`);
    writeFileSync(path, content);
    return path;
  };

  /** Stops and exports the VM, and returns a reader of the exported files. */
  async function exported(vm: string): Promise<(name: string) => Promise<Buffer>> {
    const folder = lab.file(newMarker());
    await lab.client.vms.stop(vm, { grace: 0 });
    await lab.ok('vm', 'export', vm, folder);
    return async (name) => {
      const path = join(folder, name);
      return name.endsWith('.qcow2') ? readImage(path) : readFileSync(path);
    };
  }
  const expectAt = (disk: Buffer, offset: number, marker: string) =>
    expect(disk.subarray(offset, offset + mib).equals(Buffer.alloc(mib, marker)), `${marker} at ${offset}`).toBe(true);

  it('files: keeps disks, variables and user data through edits, migrations, restores and an export', async () => {
    const { vms } = lab.client;
    const [userData, variable, first, second, third] = [newMarker(), newMarker(), newMarker(), newMarker(), newMarker()];
    const [image, variablesPath] = ['random.raw', 'variables.fd'].map((name) => join(imageDirectory(lab.stage.lab), name));
    const random = randomBytes(16 * mib);
    writeFileSync(image!, random);
    const variables = readFileSync('/usr/share/OVMF/OVMF_VARS_4M.fd');
    // In the spare area at the end, which the firmware leaves alone while the store has room.
    variables.write(variable, variables.length - 4096);
    writeFileSync(variablesPath!, variables);
    await vms.create({
      name: 'safe', encrypted: true, memory: '128M', nics: [], tpm: true, sourceState: { variablesPath },
      disks: [{ name: 'root', sourceImage: image, size: '32M' }],
      boot: { firmware: 'uefi', cloudInitUserData: `#cloud-config\n# ${userData}\n` },
    }, { host: 'h1' });
    const key = readFileSync(lab.paths('safe').key, 'utf8');
    const expectHidden = async () => expect(await filesWith(key, userData, variable, first, second, third)).toEqual([]);
    await lab.client.protections.protect('safe', { to: 'offsite' });
    await vms.edit('safe', { 'disks.root.size': '48M', 'disks.data.size': '8M' });
    await write('safe', 'root', 40 * mib, first);
    await write('safe', 'data', 0, second);
    await expectHidden();
    for (const { pid } of processesOfLab(lab.stage.lab.id)) {
      for (const part of ['cmdline', 'environ']) {
        expect(await runCommand(['cat', `/proc/${pid}/${part}`]).catch(() => '')).not.toContain(key);
      }
    }

    await lab.client.migrate('safe', { to: 'h2', downtimeBudget: '2s' });
    await until('the source has forgotten the key', () =>
      readdirSync(join(lab.stage.lab.directories.memory, 'h1/.vaults')).length === 0 || null, stageMsMax);
    expect(existsSync(join(lab.paths('safe').directory, '../.baselines/safe.root.luks'))).toBe(true);
    await write('safe', 'root', 20 * mib, third);
    const { figures } = await lab.client.migrate('safe', { to: 'h1', downtimeBudget: '2s' });
    expect(figures.bytesHeld).toBeGreaterThan(16 * mib);
    expect(readFileSync(lab.stage.lab.logPath('host-h1'), 'utf8')).toMatch(/"root\.luks".*compared with its baseline/);
    await expectHidden();

    await lab.ok('backup', 'safe');
    await vms.stop('safe', { grace: 0 });
    await vms.edit('safe', { 'disks.data.size': '16M' });
    await lab.ok('backup', 'safe');
    await lab.client.migrate('safe', { to: 'h2' });
    await vms.start('safe');
    await lab.ok('restore', 'safe', '--point', 'latest', '--as', 'copy', '--wait');
    expect(readFileSync((await pathsOf('copy')).key, 'utf8')).not.toBe(key);
    await lab.client.restores.connect('copy');
    await lab.ok('vm', 'snapshot', 'create', 'safe', 'good');
    await write('safe', 'root', 0, first);
    await lab.ok('restore', 'safe', '--point', 'snapshot:good', '--yes', '--restart', '--grace', '0', '--wait');
    for (const vm of ['safe', 'copy']) {
      const file = await exported(vm);
      const [root, data] = [await file('root.qcow2'), await file('data.qcow2')];
      expect(root.subarray(0, random.length).equals(random)).toBe(true);
      expectAt(root, 40 * mib, first);
      expectAt(data, 0, second);
      expectAt(root, 20 * mib, third);
      expect([root.length, data.length]).toEqual([48 * mib, 16 * mib]);
      expect((await file('seed.iso')).includes(userData)).toBe(true);
      expect((await file('nvram.fd')).includes(variable)).toBe(true);
      expect((await file('tpm2-00.permall')).readUInt16BE(4), 'no flag of encryption').toBe(0);
    }
    await expectHidden();
    expect(await refusal('vm', 'edit', 'safe', 'encrypted=false')).toContain('is encrypted, and stays so');
    // Temporal's and the ledger's files, and every log.
    expect((await filesWithMarkers(lab.stage.lab, [key], [lab.stage.lab.directories.data])).flat()).toEqual([]);
  }, 2 * stageMsMax);

  it("search: leaves no marker on hosts or in the repository, where another VM's is found", async () => {
    const result = await searchForPlaintext({ lab: lab.stage.lab, client: lab.client, repository: { name: 'offsite', folder: lab.store } });
    expect(result).toMatchObject({ plaintextFound: 0, files: [] });
    expect(result.controlFiles.map((path) => path.split('/').at(-1)))
      .toEqual(expect.arrayContaining(['disk0.img', 'public.disk0.qcow2', 'serial.log']));
  }, 2 * stageMsMax);

  it('conversion: Linux finds its disk and its TPM afterwards, also in a migration, a drill and a restore of an earlier point', async () => {
    const [marker, secret] = [newMarker(), randomBytes(4).toString('hex')];
    const secretHex = Buffer.from(secret).toString('hex');
    const boot = await buildDeviceGuest(imageDirectory(lab.stage.lab));
    const run = (script: string) => inGuest(lab.stage.lab, 100, script);
    await lab.client.vms.create({ name: 'old', memory: '192M', tpm: true, disks: [{ name: 'root', size: '4M' }],
      boot: { ...boot, commandLine: `${boot.commandLine} octet=100 digest=vda` } }, { host: 'h2' });
    await run(`echo ${marker} | tee /dev/console | dd of=/dev/vda conv=sync,fsync
      ${tpmSecret.define}; ${tpmSecret.write(secretHex)}`);
    const digest = await run('sha256sum /dev/vda');
    await lab.client.protections.protect('old', { to: 'offsite' });
    await lab.ok('vm', 'snapshot', 'create', 'old', 'plain');
    await lab.client.migrate('old', { to: 'h1', downtimeBudget: '2s' });
    // The source keeps its baseline after it has reported the result.
    await expect.poll(async () => (await filesWith(marker, secret)).map((path) => path.split('/').at(-1)), { timeout: 60_000, interval: 2_000 })
      .toEqual(expect.arrayContaining(['root.img', 'old.root.raw', 'tpm2-00.permall']));
    expect(await refusal('vm', 'edit', 'old', 'encrypted=true')).toContain('needs a restart');
    await lab.ok('vm', 'edit', 'old', 'encrypted=true', '--restart', '--grace', '0');
    const expectSame = async (): Promise<void> => {
      expect(await run('head -n 1 /dev/vda | tee /dev/console')).toBe(marker);
      expect(await run('sha256sum /dev/vda')).toBe(digest);
      expect(await run(tpmSecret.read)).toContain(secretHex);
    };
    await expectSame();
    expect(await lab.ok('vm', 'logs', 'old')).toContain(marker);
    // The other host asks once a minute whether its baselines are still of use.
    await expect.poll(() => filesWith(marker, secret), { timeout: 120_000, interval: 5_000 }).toEqual([]);
    await lab.client.migrate('old', { to: 'h2', downtimeBudget: '2s' });
    await expectSame();
    await lab.ok('backup', 'old');
    await lab.ok('drill', 'run', lab.file('old.yaml', `{name: old, repository: offsite, vms: [{name: old, checks: [{console: '${digest}'}]}]}`));
    await run(`echo ruined | dd of=/dev/vda conv=sync,fsync; ${tpmSecret.write('00'.repeat(8))}`);
    await lab.ok('restore', 'old', '--point', 'snapshot:plain', '--yes', '--restart', '--grace', '0', '--wait');
    await expectSame();
    await lab.client.vms.stop('old', { grace: 0 });
    const paths = await pathsOf('old');
    expect((await plainForm(paths, 'tpmState', readFileSync(paths.tpmState))).includes(secret)).toBe(true);
    expect(await filesWith(marker, secret)).toEqual([]);
  }, 4 * stageMsMax);

  it('interruption: a cancelled or failed conversion is undone, and one whose runner is killed completes', async () => {
    const [place, marker] = [lab.stage.lab, newMarker()];
    const content = Buffer.alloc(256 * mib, marker);
    await lab.client.vms.create({ name: 'big', memory: '64M', nics: [], disks: [{ name: 'root', sourceImage: imageOf(content) }] }, { host: 'h1' });
    const partial = join(lab.paths('big').directory, 'encrypting');
    const copier = () => processesOfLab(place.id).find(({ pid }) => {
      try {
        return readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(partial);
      } catch {
        return false;
      }
    })?.pid;
    /** Holds the copy after its first tenth. */
    const begin = async () => {
      const run = await lab.client.operations.editVm({ vm: 'big', changes: { encrypted: true }, restart: true, grace: 0 });
      await pollUntil(() => (statSync(join(partial, 'disks/root.img'), { throwIfNoEntry: false })?.size ?? 0) > content.length / 10,
        { timeoutMs: stageMsMax, intervalMs: 2 });
      process.kill(copier()!, 'SIGSTOP');
      let percent = 0;
      const outcome = run.wait({ onProgress: (progress) => { percent = progress.percent; } });
      await until('it shows progress', () => percent > 0 || null, stageMsMax);
      return { id: run.id, outcome };
    };
    const expectUndone = async (): Promise<void> => {
      const { spec, desired, epoch, lastStarted } = await lab.stage.entry(vmName('big'));
      expect([spec.encrypted, spec.disks[0]?.format, desired, lastStarted]).toEqual([undefined, 'raw', 'running', epoch]);
      expect([existsSync(partial), copier()]).toEqual([false, undefined]);
    };

    await expect(lab.client.vms.edit('big', { encrypted: true, 'disks.data.size': '1M' }, { restart: true })).rejects.toThrow('in two edits');
    const cancelled = await begin();
    await lab.client.operations.startVm({ vm: 'big' });
    await until('a start waits behind it', async () => (await lab.stage.entry(vmName('big'))).desired === 'running' || null, stageMsMax);
    await lab.stage.client.workflow.getHandle(cancelled.id).cancel();
    expect(await cancelled.outcome).toMatchObject({ kind: 'cancelled', compensationFailures: [] });
    await expectUndone();

    const failed = await begin();
    process.kill(copier()!, 'SIGKILL');
    expect(await failed.outcome).toMatchObject({ kind: 'failed', failure: { code: 'host/files' }, compensationFailures: [] });
    await expectUndone();

    const { outcome } = await begin();
    const runner = place.started('host-h1');
    process.kill(runner.pid, 'SIGKILL');
    await until('qemu-img has ended with its runner', () => copier() === undefined || null, stageMsMax);
    await runner.kill();
    await place.start(runner.spec);
    expect(await outcome).toMatchObject({ kind: 'completed', runState: 'running' });
    expect(await filesWith(marker)).toEqual([]);
    expect((await (await exported('big'))('root.qcow2')).equals(content)).toBe(true);
    await lab.ok('vm', 'delete', 'big', '--yes');
  }, 2 * stageMsMax);

  it('recovery: goes on at another host, is salvaged after a power cut, and returns to its old disks', async () => {
    const [saved, unsaved, later] = [newMarker(), newMarker(), newMarker()];
    const [place, content] = [lab.stage.lab, randomBytes(32 * mib).fill(0, 0, 512)];
    await lab.client.vms.create({ name: 'db', encrypted: true, memory: '64M', nics: [], disks: [{ name: 'root', sourceImage: imageOf(content) }] }, { host: 'h2' });
    await lab.client.protections.protect('db', { to: 'offsite', rpo: 'none' });
    await write('db', 'root', 0, saved);
    content.fill(saved, 0, mib);
    await lab.ok('backup', 'db');
    const plan = lab.file('plan.yaml', '{name: db, repository: offsite, vms: [{name: db}]}');
    await write('db', 'root', mib, unsaved);
    await powerOff(place, place.host(2));
    await expect.poll(() => lab.novacron('recover', plan, '--fence', 'h2 is off', '--dry-run', '--json').then(({ out, err }) => out + err),
      { timeout: 120_000, interval: 8_000 }).toMatch(/^(?=[^]*"fencing":"manual")(?=[^]*"host":"h1")/);
    await lab.ok('recover', plan, '--fence', 'h2 is off', '--yes');
    await powerOn(place, place.host(2));
    const salvage = await until('the salvage', () => /"point":"([^"]+)".*the unreplicated writes of the old copy are saved/
      .exec(readFileSync(place.logPath('host-h2'), 'utf8'))?.[1] ?? null, stageMsMax);
    await lab.ok('restore', 'db', '--point', salvage, '--as', 'salvaged', '--wait');
    await lab.client.restores.connect('salvaged');
    expect((await (await exported('salvaged'))('root.qcow2')).equals(Buffer.from(content).fill(unsaved, mib, 2 * mib))).toBe(true);

    await until('its disks are filled, and the old ones are a baseline', () => (!existsSync(restoreRecordPath(lab.paths('db')))
      && !existsSync(lab.paths('db', 2).directory)) || null, stageMsMax);
    await writeMarker(lab.paths('db'), 'root', 8 * mib, later, 16 * mib);
    const { figures } = await lab.client.migrate('db', { to: 'h2', downtimeBudget: '2s' });
    expect(figures.bytesOnWire, '16 MiB compress, and the baseline has 15').toBeLessThan(8 * mib);
    expect((await (await exported('db'))('root.qcow2')).equals(content.fill(later, 8 * mib, 24 * mib))).toBe(true);
    expect(await filesWith(saved, unsaved, later)).toEqual([]);
  }, 4 * stageMsMax);
});

describeWith('failback: an encrypted VM at two sites', missingForLab(), () => {
  it('is stored compressed, recovered under another key, and patched into the disks that its host has kept', async () => {
    const sites = await RecoverySites.raise();
    onTestFinished(() => sites.lower(), stageMsMax);
    const [home, away] = await sites.compose({ link: { rateBytesPerSecond: null, rttMs: 2, lossShare: 0 } });
    const pathsAt = ({ lab }: Site) => vmPaths(join(hostStateDirectory(lab, lab.host(1)), 'vms'), vmName('db'));
    const [first, second, userData] = [newMarker(), newMarker(), newMarker()];
    const [content, sourceImage] = [randomBytes(48 * mib).fill(first, 0, 32 * mib), join(imageDirectory(home.lab), 'db.raw')];
    mkdirSync(imageDirectory(home.lab), { recursive: true });
    writeFileSync(sourceImage, content);
    await home.run('vm', 'create', '--spec', home.file('db', { name: 'db', encrypted: true, memory: '64M', nics: [],
      disks: [{ name: 'root', sourceImage }], boot: { cloudInitUserData: `#cloud-config\n# ${userData}\n` } }));
    await home.run('protect', 'db', '--to', repository);
    const plan = home.file('plan', { name: 'db', repository, vms: [{ name: 'db' }] });
    await home.run('handover', plan, '--grace', '0');
    expect(await sites.sentBytes(), 'only 16 MiB are random').toBeLessThan(24 * mib);
    await away.run('recover', plan);
    expect(readFileSync(pathsAt(away).key, 'utf8')).not.toBe(readFileSync(pathsAt(home).key, 'utf8'));
    await writeMarker(pathsAt(away), 'root', 40 * mib, second);
    await until('its disks are filled', () => !existsSync(restoreRecordPath(pathsAt(away))) || null, stageMsMax);
    // The kept disks are locked after a reboot.
    await powerOff(home.lab, home.lab.host(1));
    await powerOn(home.lab, home.lab.host(1));
    await away.run('handover', plan, '--grace', '0');
    const { vms: [{ reused }] } = await home.run<{ vms: [RecoveryRow] }>('recover', plan);
    expect(reused?.changedBytes).toBe(mib);
    expect(reused?.downloadedBytes).toBeLessThan(mib);
    await home.run('vm', 'stop', 'db', '--grace', '0');
    const folder = join(home.lab.directories.data, 'export');
    await home.run('vm', 'export', 'db', folder);
    expect((await readImage(join(folder, 'root.qcow2'))).equals(content.fill(second, 40 * mib, 41 * mib))).toBe(true);
    expect(readFileSync(join(folder, 'seed.iso')).includes(userData)).toBe(true);
    expect((await home.ledger.readVm(vmName('db')))?.spec.boot).toMatchObject({ cloudInitUserData: expect.stringContaining(userData) });
    for (const { lab } of [home, away]) expect((await filesWithMarkers(lab, [first, second, userData], [])).flat()).toEqual([]);
  }, 3 * stageMsMax);
});

describeWith('offline: an encrypted VM with local autonomy', [...needs, ...missingPrograms('systemd-creds')], () => {
  it("boots without the ledger from its host's TPM, and waits for the ledger with another TPM", async () => {
    const tpmSocket = `/run/novacron-test-tpm-${process.pid}`;
    const lab = await RestoreStage.raise(1, { hostSettings: { tpmDevice: `swtpm:path=${tpmSocket}` } });
    onTestFinished(() => lab.lower());
    const [place, host, paths] = [lab.stage.lab, lab.stage.lab.host(1), lab.paths('till')];
    let stopTpm = async (): Promise<void> => undefined;
    onTestFinished(() => stopTpm());
    const startTpm = async (name: string): Promise<void> => {
      await stopTpm();
      mkdirSync(lab.file(name), { recursive: true });
      const tpm = spawn('swtpm', ['socket', '--tpm2', '--tpmstate', `dir=${lab.file(name)}`,
        '--server', `type=unixio,path=${tpmSocket}`, '--ctrl', `type=unixio,path=${tpmSocket}.ctrl`,
        '--flags', 'not-need-init,startup-clear'], { stdio: 'ignore' });
      const ended = new Promise((resolve) => tpm.once('exit', resolve));
      stopTpm = async () => {
        tpm.kill();
        await ended;
      };
      await until('the TPM listens', () => existsSync(`${tpmSocket}.ctrl`) || null, 30_000);
    };
    const isRunning = async () => (await findVmms(join(place.directories.memory, host.name))).length > 0;
    const rebootOffline = async (tpm: string): Promise<() => Promise<void>> => {
      await until('its host has a permit', () => existsSync(join(paths.directory, 'permit.json')) || null, stageMsMax);
      const mend = await cutLink(place, host, 'ledger');
      await loseVolatileState(place, host);
      await startTpm(tpm);
      // The runner says that it is ready only when it has joined.
      place.start(place.started(`host-${host.name}`).spec).catch(() => undefined);
      return mend;
    };

    await startTpm('own-tpm');
    await lab.client.vms.create({ name: 'till', encrypted: true, autonomy: 'local', memory: '64M', nics: [], disks: [{ size: '1M' }] }, { host: host.name });
    const [key, sealed] = [readFileSync(paths.key, 'utf8'), readFileSync(sealedKeyPath(paths), 'utf8')];
    expect((await filesWithMarkers(place, [key], [])).flat()).toEqual([]);
    let mend = await rebootOffline('own-tpm');
    await until('it boots offline', async () => await isRunning() || null, stageMsMax);
    await mend();

    mend = await rebootOffline('other-tpm');
    await until('it waits', () => readFileSync(place.logPath('host-h1'), 'utf8').includes('the VM waits for its key') || null, stageMsMax);
    expect([await isRunning(), existsSync(paths.key)]).toEqual([false, false]);
    await mend();
    await until("it boots with the ledger's key", async () => await isRunning() || null, stageMsMax);
    expect(readFileSync(sealedKeyPath(paths), 'utf8')).not.toBe(sealed);
  }, 2 * stageMsMax);
});
