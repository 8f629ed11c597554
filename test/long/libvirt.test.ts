/**
 * `virsh migrate` through the relay as docs/guides/libvirt.md has it, between two real libvirt
 * daemons with QEMU 10. One busy guest, which checks its own memory, goes there and back.
 */
import { readFileSync } from 'node:fs';
import { chmod, chown, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { placeGuestImage } from '../../lab/guest-image.ts';
import { qemuUid, startLibvirtHost, type LibvirtHost } from '../../lab/libvirt/host.ts';
import { writeQemuScript } from '../../lab/libvirt/qemu-script.ts';
import { describeWith, missingForLab, missingPrograms } from '../support/lab-needs.ts';
import { until } from '../support/move-stage.ts';
import { missingQemuTen } from '../support/qemu-ten.ts';
import { Relays, type RelayPair } from '../support/relays.ts';

const missing = [...missingForLab(), ...missingQemuTen(), ...missingPrograms('libvirtd', 'virsh')];
const socket = '/run/novacron-relay/web1';
const waitMsMax = 180_000;

async function writeDomain(dir: string): Promise<string> {
  const { kernel, initrd, kernelCommandLine } = placeGuestImage(join(dir, 'image'));
  const path = join(dir, 'web1.xml');
  await writeFile(path, `<domain type="qemu">
  <name>web1</name> <memory unit="MiB">192</memory> <features><acpi/></features>
  <os>
    <type arch="x86_64" machine="pc-i440fx-7.2">hvm</type>
    <kernel>${kernel}</kernel> <initrd>${initrd}</initrd>
    <cmdline>${kernelCommandLine} novacron.pattern=16M novacron.rate=1M</cmdline>
  </os>
  <devices>
    <emulator>${await writeQemuScript(dir)}</emulator>
    <serial type="file">
      <source path="${dir}/console" append="on"><seclabel model="dac" relabel="no"/></source>
    </serial>
  </devices>
</domain>`);
  return path;
}

describeWith('virsh migrate through the relay', missing, () => {
  let dir: string;
  let relays: Relays;
  let source: LibvirtHost;
  let target: LibvirtHost;

  const said = (): string => readFileSync(join(dir, 'console'), 'utf8');
  const ticks = (): number[][] => [...said().matchAll(/tick (\d+) failures (\d+)/g)]
    .map(([, tick, failures]) => [Number(tick), Number(failures)]);
  const untilCounting = (from = ticks().length): Promise<true> =>
    until('the guest counts', () => ticks().length >= from + 10 || null, waitMsMax);

  /** The same guest counts on, without a gap, and finds nothing wrong in its memory. */
  async function expectWholeAtSource(): Promise<void> {
    await untilCounting();
    const all = ticks();
    expect(all).toEqual(all.map((_, index) => [(all[0]?.[0] ?? 0) + index, 0]));
    expect(said()).not.toMatch(/damaged|panic/i);
    expect(await source.virsh('domstate', 'web1')).toBe('running');
    expect(await target.virsh('list', '--name')).toBe('');
  }

  const startRelays = (): Promise<RelayPair> => relays.start({
    from: source.outside(socket), to: target.outside(socket),
    sourceWords: ['--user', String(qemuUid)],
  });
  const migrate = (...words: readonly string[]): Promise<string> => source.virsh(
    'migrate', '--live', '--domain', 'web1', '--desturi', target.uri,
    '--migrateuri', `unix://${socket}`, ...words);
  const untilSaid = (host: LibvirtHost, words: readonly string[], what: RegExp): Promise<true> =>
    until(String(what), async () => what.test(await host.virsh(...words).catch(String)) || null,
      waitMsMax);

  async function move(...words: readonly string[]): Promise<void> {
    const { ended } = await startRelays();
    await migrate(...words);
    [source, target] = [target, source];
    const [left, came] = await ended;
    console.info(`virsh migrate ${words.join(' ')}: ${JSON.stringify(left)}`);
    expect([left['msg'], came['msg']]).toEqual(['ended', 'ended']);
    expect(came['streamBytes']).toBe(left['streamBytes']);
    // Pages that were not recognised would be here.
    expect(left['otherBytes']).toBeLessThan(Number(left['streamBytes']) * 0.1);
    await expectWholeAtSource();
  }

  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), 'novacron-libvirt-'));
    await chmod(dir, 0o755);
    [relays, source, target] = await Promise.all([
      Relays.open(join(dir, 'relays')),
      startLibvirtHost({ dir, name: 'h1' }), startLibvirtHost({ dir, name: 'h2' }),
    ]);
    const folders = [source, target].map((host) => host.outside(dirname(socket)));
    for (const path of folders) await mkdir(path, { mode: 0o700 });
    await writeFile(join(dir, 'console'), '');
    for (const path of [...folders, join(dir, 'console')]) await chown(path, qemuUid, qemuUid);
    await source.virsh('create', await writeDomain(dir));
    await expectWholeAtSource();
  });
  afterAll(async () => {
    await Promise.all([relays.close(), source.end(), target.end()]);
    await rm(dir, { recursive: true, maxRetries: 5 });
  });

  it('moves the guest', () => move());

  it('moves it over several channels', () => move('--parallel', '--parallel-connections', '2'));

  it('leaves it running where it was when the relays are killed', async () => {
    const pair = await startRelays();
    const moving = migrate('--bandwidth', '1');
    const flows = untilSaid(source, ['domjobinfo', 'web1'], /Memory processed: +[\d.]+ MiB/);
    await Promise.race([moving, flows]);
    await pair.kill();
    await expect(moving).rejects.toThrow(/error: /);
    await expectWholeAtSource();
  });

  it('resumes a post-copy through new relays', async () => {
    const state = ['domstate', 'web1', '--reason'];
    const pair = await startRelays();
    const moving = migrate('--postcopy', '--bandwidth', '1', '--postcopy-bandwidth', '2');
    const flows = untilSaid(source, ['domjobinfo', 'web1'], /Memory processed: +[\d.]+ MiB/);
    await Promise.race([moving, flows]);
    await source.virsh('migrate-postcopy', 'web1');
    await Promise.race([moving, untilSaid(target, state, /running \(post-copy\)/)]);
    // Before that QEMU itself waits for pages, and without them answers libvirt no more.
    await untilCounting();
    await pair.kill();
    await expect(moving).rejects.toThrow(/error: /);
    for (const host of [source, target]) await untilSaid(host, state, /post-copy failed/);
    const { ended } = await startRelays();
    await migrate('--postcopy', '--postcopy-resume', '--postcopy-bandwidth', '1000');
    expect((await ended).map((end) => end['msg'])).toEqual(['ended', 'ended']);
    [source, target] = [target, source];
    await expectWholeAtSource();
  });
});
