/** A real Ceph cluster for a lab's volume, on loopback in the storage namespace. */
import { randomUUID } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { runCommand } from '../command.ts';
import { commandIn } from '../processes.ts';
import type { VolumeBackend } from '../volumes.ts';
import { installed } from './installed.ts';

const capabilities = {
  'mon.': { mon: 'allow *' },
  'osd.0': { mon: 'allow profile osd', osd: 'allow *' },
  'client.admin': { mon: 'allow *', osd: 'allow *' },
  'client.novacron': { mon: 'profile rbd', osd: 'profile rbd pool=vms' },
};

const cephConfig = (directory: string, libraries: string): string => `[global]
fsid = ${randomUUID()}
mon host = v2:127.0.0.1:3300
public addr = 127.0.0.1
keyring = ${directory}/keyring
run dir = ${directory}
crash dir = ${directory}
log file =
mon cluster log file =
mon data = ${directory}/mon
mon data avail crit = 0
osd data = ${directory}/osd
osd objectstore = memstore
osd pool default size = 1
osd crush chooseleaf type = 0
plugin dir = ${libraries}/ceph
erasure code dir = ${libraries}/ceph/erasure-code
osd class dir = ${libraries}/rados-classes
`;

/** Starts one monitor and one in-memory OSD, and creates the volume's image. Once for each lab. */
export const rbdImage: VolumeBackend = async (lab, { name, sizeBytes }) => {
  const usr = join(await installed('ceph'), 'usr');
  const libraries = join(usr, 'lib/x86_64-linux-gnu');
  const directory = join(lab.directories.data, 'ceph');
  const [conf, keyring] = [join(directory, 'ceph.conf'), join(directory, 'keyring')];
  const environment = {
    PATH: `${usr}/bin:${process.env['PATH'] ?? ''}`, CEPH_CONF: conf,
    LD_LIBRARY_PATH: `${libraries}:${libraries}/ceph`,
    PYTHONPATH: `${usr}/lib/python3/dist-packages`, QEMU_MODULE_DIR: `${libraries}/qemu`,
  };
  const namespace = lab.plan.storageNamespace;
  const run = (...command: string[]): Promise<string> =>
    runCommand(commandIn(namespace, command), { environment });
  const start = (program: string, id: string): Promise<unknown> => lab.start({
    name: program, namespace, environment, ready: 'none', command: [program, '-d', '--id', id] });

  mkdirSync(join(directory, 'osd'), { recursive: true, mode: 0o700 });
  writeFileSync(conf, cephConfig(directory, libraries));
  await run('ceph-authtool', '--create-keyring', keyring);
  for (const [user, allowed] of Object.entries(capabilities)) {
    await run('ceph-authtool', keyring, '--gen-key', '--name', user,
      ...Object.entries(allowed).flatMap((one) => ['--cap', ...one]));
  }
  await run('ceph-mon', '--mkfs', '--id', 'a');
  await start('ceph-mon', 'a');
  const osd = randomUUID();
  await run('ceph', 'osd', 'create', osd);
  await run('ceph-osd', '--mkfs', '--id', '0', '--osd-uuid', osd);
  await start('ceph-osd', '0');
  await run('ceph', 'osd', 'pool', 'create', 'vms', '8');
  await run('rbd', 'create', '--size', `${sizeBytes}B`, `vms/${name}`);
  return {
    source: { driver: 'rbd', pool: 'vms', image: name, user: 'novacron', conf }, environment,
  };
};
