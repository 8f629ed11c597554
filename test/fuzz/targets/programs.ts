/** The output of local programs, which repeats names and other text of users and guests. */
import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, readFileSync } from 'node:fs';
import type { Guestfish } from '../../../lib/guest-files/guestfish.ts';
import { fileWith, scratchPath, textParsers, type Targets } from '../target.ts';

const uuid = '0b7e3c1a-52f4-4d0e-9a47-6f1d2c8e5b30';
const domainXml = (): string => readFileSync(new URL('../../import/samples/windows.xml', import.meta.url), 'utf8')
  .replace("'kvm'", "$& id='1'").replace(".qcow2'/>", ".qcow2' index='2'/><backingStore index='1'/>");
const blockStats = "Domain: 'Win 11'\n  block.count=2\n  block.0.name=sda\n  block.0.path=/a b\n  block.0.capacity=1024\n";

/** `COMMAND>OUTPUT|…`. Other commands fail. */
const guestfishSeed = (outputs: Record<string, string>): string => Object.entries({
  'list-devices': '/dev/sda\n/dev/sdb\n', 'list-partitions': '/dev/sda1\n', 'lvs': '/dev/vg/home\n', 'list-md-devices': '',
  'mount-options': '', 'realpath': '/etc\n', 'ls0': 'a\0ä b\0', 'readlink': '../a\n',
  'lstatns': 'st_mode: 41471\nst_uid: 0\nst_gid: 0\nst_size: 4\nst_mtime_sec: 1700000000\n', ...outputs,
}).map((pair) => pair.join('>')).join('|');

export const programTargets: Targets = {
  'virsh': async () => {
    const { errorsIn, Libvirt, stateOf } = await import('../../../runners/host/libvirt/virsh.ts');
    const { observeDomain } = await import('../../../runners/host/libvirt/domain-view.ts');
    const { Checkpoints } = await import('../../../runners/host/libvirt/checkpoints.ts');
    const { LibvirtDomain } = await import('../../../client/vm-import/libvirt-domain.ts');
    const [directory, file, xml] = [scratchPath(''), fileWith('', 'disk'), domainXml()];
    // No program runs, and no path of an input is opened.
    const saying = (...outputs: string[]) => Object.assign(new Libvirt(), {
      virsh: async () => outputs[0]!, script: async () => outputs,
      path: (path: string) => (path === '/var/lib/libvirt/qemu' ? directory : file),
    });
    const observe = ({ live = xml, stats = blockStats, job = 'Job type: None' }) =>
      observeDomain(saying('running (booted)', live, live, stats, job), uuid);
    return textParsers({
      errors: [errorsIn, "error: failed to get domain 'a'\nerror: b\n"],
      domstate: [stateOf, 'shut off (destroyed)\n'],
      list: [(text) => saying(text).domains(), `${uuid} Win 11   \n`],
      dumpxml: [(live) => observe({ live }), xml],
      domstats: [(stats) => observe({ stats }), blockStats],
      domjobinfo: [(job) => observe({ job }), 'Job type:   Unbounded\nOperation:  Backup  \n'],
      dominfo: [(text) => Object.assign(new LibvirtDomain('a'), { virsh: async () => text }).state(),
        'Name:   Win 11\nState:  running\nManaged save: no\n'],
      checkpoint: [(text) => new Checkpoints({ libvirt: saying('', text), uuid, directory })
        .changedBytes({ name: 'novacron-a', targets: ['sda'] }),
      "<disks>\n  <disk name='sda' checkpoint='bitmap' bitmap='novacron-a' size='65536'/>\n</disks>"],
    });
  },
  'virsh-jobs': async () => {
    const { mirrorsWereComplete } = await import('../../../client/vm-import/takeover.ts');
    const { MonitorBitmaps } = await import('../../../runners/host/libvirt/monitor-bitmaps.ts');
    const { Domain } = await import('../../../runners/host/libvirt/return/domain.ts');
    const { requireUnshared } = await import('../../../runners/host/libvirt/return/patch.ts');
    const { Libvirt } = await import('../../../runners/host/libvirt/virsh.ts');
    const saying = (text: string) => new Domain(Object.assign(new Libvirt(), {
      virsh: async () => text, script: async () => [text], domains: async () => [{ uuid: 'other', name: 'a' }],
    }), uuid);
    return textParsers({
      events: [(text) => [mirrorsWereComplete(text.split('\n'))], ['BLOCK_JOB_READY', 'SHUTDOWN', 'BLOCK_JOB_COMPLETED']
        .map((name) => `event ${name} at 1.5 for domain 'Win 11': {"guest":true,"len":1,"offset":1}\n`).join('')],
      backup: [(xml) => new MonitorBitmaps(saying('{"return":[]}')).export('novacron-a', [{ target: 'sda', layers: [1] } as never], xml),
        "<disk name='sda' backup='yes' index='3'>\n  <scratch file='/domain-1-Win 11/novacron.sda'/>\n</disk>"],
      monitor: [(text) => new MonitorBitmaps(saying(text))
        .changedBytes('novacron-a', [{ target: 'sda', layers: [1] } as never]),
      JSON.stringify({ return: [{ 'node-name': 'libvirt-1-format', 'dirty-bitmaps':
        [{ name: 'novacron-a', count: 65_536, recording: true, persistent: false }] }] })],
      dominfo: [(text) => saying(text).facts(), 'Name:   Win 11\nPersistent:  yes\nAutostart:  enable\nManaged save: no\n'],
      domblklist: [(text) => requireUnshared(saying(text), ['/a']), ' sda   /a b  \n sdb   -\n'],
    });
  },
  'backup-job': async () => {
    const { openBackupJob } = await import('../../../runners/host/libvirt/backup-job.ts');
    const { Libvirt } = await import('../../../runners/host/libvirt/virsh.ts');
    const directory = scratchPath('job');
    mkdirSync(directory);
    // The real script runs with these stand-ins. Its job is gone by the time that it is closed.
    for (const [name, text] of Object.entries({ stat: 'echo 9000000000', virsh: `case $3 in
      domfsfreeze) cat '${directory}/error'; exit 1;;
      --quiet) echo novacron.sock;;
      backup-dumpxml) echo 'no domain backup job';;
    esac` })) chmodSync(fileWith(`#!/bin/sh\n${text}`, `job/${name}`), 0o755);
    process.env['PATH'] = `${directory}:${process.env['PATH']}`;
    const place = { libvirt: new Libvirt(directory), uuid, directory };
    return {
      seeds: ['error: a\nopen\nclosed intact', 'error: disabled\ropen\u2028closed intact'],
      async parse(input) {
        fileWith(input, 'job/error');
        const job = await openBackupJob({ ...place, process: { id: '1', directory, job: null } },
          { disks: [], around: (begin) => [begin], freezes: true, msMax: 600_000 });
        assert.deepEqual([await job.close(), job.xml, typeof job.freezeProblem],
          ['lost', 'novacron.sock', 'string']);
      },
    };
  },
  'guestfish': async () => {
    const { CommandError, Guestfish: { prototype } } = await import('../../../lib/guest-files/guestfish.ts');
    const { describeFile, listNames, resolvePath } = await import('../../../lib/guest-files/entries.ts');
    const { mountTree } = await import('../../../lib/guest-files/mounts.ts');
    const { listVolumes } = await import('../../../lib/guest-files/volumes.ts');
    return {
      seeds: [guestfishSeed({
        'vfs-type': 'btrfs\n', 'btrfs-subvolume-list': '[0] = {\n  btrfssubvolume_path: @\n}\n',
        'inspect-os': '/dev/sda1\nbtrfsvol:/dev/sda1/@/.snapshots/1\n', 'is-file': 'true\n', 'findfs-uuid': '/dev/sdb\n',
        'download': 'UUID=a /a btrfs subvol=@\n/dev/vdb /b xfs\nPARTLABEL=c /c ext4\n',
      }), guestfishSeed({
        'vfs-type': 'ntfs\n', 'inspect-os': '/dev/sda1\n', 'ntfs-3g-probe': '0\n',
        'inspect-get-drive-mappings': 'C: /dev/sda1\nD: /dev/sdb\n',
      })],
      async parse(input) {
        const outputs = new Map(input.toString('latin1').split('|').map((part) => part.split('>', 2) as [string, string | undefined]));
        const fish = Object.assign(Object.create(prototype) as Guestfish, {
          async* stream(name: string) {
            const output = outputs.get(name);
            if (output === undefined) throw new CommandError(`${name}: No such file or directory`);
            yield Buffer.from(output, 'latin1');
          },
        });
        const volumes = await listVolumes(fish, ['root', 'data']);
        const tree = await mountTree(fish, volumes, { volume: undefined, drive: input.includes('ntfs') ? 'D' : null });
        if (tree === null) return false;
        const path = await resolvePath(fish, tree, volumes, '/etc');
        return [await describeFile(fish, path), await listNames(fish, path, 100, () => undefined)];
      },
    };
  },
  'nft-monitor': async () => {
    const { NftChanges } = await import('../../../runners/gates/nft-changes.ts');
    return {
      seeds: ['add chain bridge novacron mark_a_session', 'add chain bridge novacron mark_a_echo1', '# ERROR: lost',
        'add element bridge novacron open { "tap0" }', 'add rule bridge novacron_firewall a drop comment "b"',
        'delete table bridge novacron'].map((line) => `${line}\n# new generation 7 by process 12 (nft)\n`),
      parse(input) {
        let eventCount = 0;
        const count = (): void => { eventCount += 1; };
        const changes = new NftChanges('a',
          { isOurs: (tap) => tap === 'tap0', onOwnSession: count, onForeignChange: count, onOverflow: count, onEcho: count });
        for (const line of String(input).split('\n')) changes.take(line);
        return eventCount > 0;
      },
    };
  },
};
