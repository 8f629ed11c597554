/** `novacron vm create`, and quantities on the command line. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { hostName, vmName } from '../../contracts/identity.ts';
import { gib } from '../../contracts/units.ts';
import type { CreateVmInput } from '../../contracts/vm-lifecycle.ts';
import { novacron, scene, spec } from '../cli/fake-world.ts';

const cases = fileURLToPath(new URL('cases', import.meta.url));
const folder = mkdtempSync(join(tmpdir(), 'novacron-create-'));
afterAll(() => rmSync(folder, { recursive: true }));
function fileOf(name: string, content: string): string {
  writeFileSync(join(folder, name), content);
  return join(folder, name);
}

async function create(args: readonly string[], localHosts = {}) {
  const on = scene({ localHosts, lifecycle: { version: 1, kind: 'completed', vm: vmName('web'),
    host: hostName('h1'), runState: 'running', epoch: 1, incarnation: null } });
  const result = await novacron(on, 'vm', 'create', ...args);
  return { ...result, input: on.lifecycleRequests[0]?.input as CreateVmInput | undefined };
}
const short = ['web', '--image', '/images/debian.qcow2', '--memory', '2G'];

describe('vm create', () => {
  it('takes a spec file, with paths from its folder and another name', async () => {
    const good = await create(['--spec', join(cases, 'spec-good.json'), '--host', 'h1', '--json']);
    expect(good.last).toMatchObject({ exitCode: 0, step: 'create', kind: 'completed', host: 'h1' });
    expect(good.input).toMatchObject({ host: 'h1', start: true, spec: { name: 'form' } });
    const file = fileOf('web.yaml', 'name: web\nmemory: 2G\nimage: debian.qcow2\n');
    expect((await create(['web2', '--spec', file])).input?.spec).toMatchObject({
      name: 'web2', disks: [{ sourceImage: join(folder, 'debian.qcow2') }] });
  });

  it('needs no spec file and no host', async () => {
    const key = 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5 ada: "work" #1';
    const { input } = await create([...short, '--vcpus', '2', '--disk-size', '20G', '--address',
      '192.0.2.10/24', '--gateway', '192.0.2.1', '--dns', '192.0.2.1,192.0.2.2', '--firmware', 'uefi',
      '--ssh-key', fileOf('key.pub', `${key}\r\n`)]);
    expect(input).not.toHaveProperty('host');
    expect(input?.spec).toMatchObject({ name: 'web', memoryBytes: 2 * gib, vcpuCount: 2,
      disks: [{ sourceImage: '/images/debian.qcow2', sizeBytes: 20 * gib }], boot: { firmware: 'uefi' },
      nics: [{ address: '192.0.2.10/24', gateway: '192.0.2.1', nameServers: ['192.0.2.1', '192.0.2.2'] }] });
    const { cloudInitUserData } = input!.spec.boot as { cloudInitUserData: string };
    expect(parse(cloudInitUserData)).toEqual({ ssh_authorized_keys: [key] });
  });

  it('installs from an ISO onto an empty disk, with a screen', async () => {
    const { input } = await create(['web', '--iso', '/images/debian.iso', '--memory', '2G']);
    expect(input?.spec).toMatchObject({ screen: true, boot: { order: ['disk0', 'cd'] }, disks: [
      { sizeBytes: 32 * gib, sourceImage: null }, { name: 'cd', cdrom: true, sourceImage: '/images/debian.iso' }] });
  });

  it('adds a screen to an image only when asked', async () => {
    expect([(await create([...short, '--screen'])).input?.spec.screen, (await create(short)).input?.spec.screen]).toEqual([true, undefined]);
  });

  it('warns that --image makes an ISO the hard disk', async () => {
    const { input, stderr } = await create(['web', '--image', '/images/debian.ISO', '--memory', '2G']);
    expect([input?.spec.disks?.length, stderr]).toEqual([1, expect.stringContaining('use --iso')]);
  });

  it('copies a local image to the local host, once', async () => {
    const images = join(folder, 'images');
    const args = ['web', '--image', fileOf('my disk (1).raw', 'data\0'), '--memory', '2G'];
    const local = { h2: { imageDirectories: [images] } };
    const [first, second] = [await create(args, local), await create(args, local)];
    const [copy = '', ...others] = readdirSync(images);
    expect([readFileSync(join(images, copy), 'utf8'), others]).toEqual(['data\0', []]);
    expect(first.input).toMatchObject({ host: 'h2', spec: { disks: [{ sourceImage: join(images, copy) }] } });
    expect(second.input?.spec).toEqual(first.input?.spec);
    expect([first, second].map(({ stderr }) => stderr.includes('copying'))).toEqual([true, false]);
  });

  it.each([
    [['--spec', join(cases, 'spec-cpu-host.json')], /spec-cpu-host\.json: cpuModel: found "host"/],
    [['--spec', fileOf('broken.json', '{"a"')], /broken\.json: line 1: not JSON/],
    [['--spec', 'a.yaml', '--memory', '1G'], /--memory.* cannot be used with .*--spec/],
    [[...short, '--iso', '/a.iso'], /--iso.* cannot be used with .*--image/],
    [['web', '--memory', '1G', '--iso', '/a b.iso'], /--iso: found/],
    [[], /name: missing/], [['web'], /--memory: missing.*--image: missing/],
    [[...short, '--memory', '2048'], /--memory: found "2048", .*without a unit is bytes/],
    [[...short, '--address', '192.0.2.10'], /--address: found "192.0.2.10", .*\/24/],
    [[...short, '--vcpus', 'two'], /--vcpus: found "two"/],
    [[...short, '--disk-size', '1,5G'], /--disk-size: found "1,5G"/],
    [[...short, '--ssh-key', fileOf('key', 'b3BlbnNzaC1rZXktdjE\n')], /not an OpenSSH public key/],
  ])('refuses %# with exit code 2 before anything starts', async (args, cause) => {
    const { code, stderr, input } = await create(args);
    expect([code, stderr, input]).toEqual([2, expect.stringMatching(cause), undefined]);
  });

  it('prints the stored spec as a file', async () => {
    expect(JSON.parse((await novacron(scene(), 'vm', 'show', 'db', '--spec')).stdout)).toEqual(spec);
  });
});

describe('quantities of a migration', () => {
  async function migrate(...args: string[]) {
    const on = scene();
    const result = await novacron(on, 'migrate', 'db', '--to', 'h2', ...args);
    return { ...result, policy: on.started[0]?.policy };
  }
  it('are read as people write them', async () => {
    const { policy, stderr } = await migrate('--bandwidth', '1Gbit/s', '--deadline', '1h30m');
    expect(policy).toMatchObject({ bandwidthBytesPerSecond: 125e6, deadlineMs: 5_400_000 });
    expect(stderr).not.toContain('warning');
  });
  it('get a warning where a bare rate is very low', async () => {
    const { policy, stderr } = await migrate('--bandwidth', '100');
    expect(policy).toMatchObject({ bandwidthBytesPerSecond: 100 });
    expect(stderr).toContain('warning: --bandwidth 100 is read as 100 bytes per second');
  });
  it.each([['--bandwidth', '0.4', /100MB\/s/], ['--downtime-budget', '0.5', /needs a unit/]])(
    '%s %s is refused', async (option, value, cause) => {
      expect(await migrate(option, value)).toMatchObject({ code: 2, stderr: expect.stringMatching(cause) });
    });
});
