/** Four commands from two bare hosts to a migrated Debian guest; then its host shuts down. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { runCommand } from '../../lab/command.ts';
import { imageDirectory } from '../../lab/compose.ts';
import { placeDebianImage } from '../../lab/debian-guest/image.ts';
import { debianBootMsMax, labSshKey, sshCommand } from '../../lab/debian-guest/spec.ts';
import { buildMsMax } from '../../lab/machines/cached-folder.ts';
import { scriptPath } from '../../lib/installation.ts';
import { retryOnError } from '../../lib/poll.ts';
import { JoinedCluster } from '../support/joined-cluster.ts';
import { describeWith, missingForLab, missingPrograms } from '../support/lab-needs.ts';

const address = '198.18.1.59';

describeWith('a new cluster', [...missingForLab(), ...missingPrograms('mmdebstrap', 'ssh')], () => {
  let cluster: JoinedCluster;
  let image: string;
  beforeAll(async () => {
    cluster = await JoinedCluster.raise(2);
    image = await placeDebianImage(imageDirectory(cluster.lab), console.info);
  }, buildMsMax);
  afterAll(() => cluster.lab.lower());

  /** Waits for the guest's sshd. */
  const inGuest = (command: string): Promise<string> => retryOnError(
    () => runCommand([...sshCommand(cluster.lab, address), command], { timeoutMs: debianBootMsMax }),
    { timeoutMs: debianBootMsMax, intervalMs: 2_000 });

  it('migrates a Debian guest whose SSH session survives', async () => {
    const { lab } = cluster;
    const key = join(lab.directories.data, 'operator.pub');
    writeFileSync(key, await labSshKey(lab));

    const { token } = await cluster.json(1, 'init', ...cluster.flags(1));
    await cluster.json(2, 'join', token, ...cluster.flags(2));
    await cluster.json(1, 'vm', 'create', 'web', '--image', image, '--memory', '512M',
      '--host', 'h1', '--address', `${address}/24`, '--ssh-key', key);

    await inGuest('systemctl is-system-running --wait || true');
    const [program = '', ...ssh] = sshCommand(lab, address);
    const session = spawn(program, [...ssh, 'cat'], { stdio: ['pipe', 'pipe', 'inherit'] });
    onTestFinished(() => void session.kill());
    const lines = createInterface({ input: session.stdout });
    const echo = (text: string): Promise<unknown[]> => {
      session.stdin.write(`${text}\n`);
      return once(lines, 'line');
    };
    expect(await echo('before')).toEqual(['before']);
    await cluster.json(1, 'migrate', 'web', '--to', 'h2', '--watch');
    expect(await echo('after')).toEqual(['after']);
    expect((await cluster.json(1, 'status')).vms).toEqual([{ vm: 'web', host: 'h2', state: 'running' }]);
  }, 2 * debianBootMsMax);

  it('migrates no VM to a host that is shutting down', async () => {
    await runCommand([process.execPath, scriptPath('runners/host/local-cli.ts'), 'shutdown',
      '--socket', join(cluster.dir(1), 'run/host.sock')]);
    const { code, stdout, stderr } = await cluster.run(1, 'migrate', 'web', '--to', 'h1', '--watch');
    expect([code, stdout + stderr]).toEqual([3, expect.stringContaining('h1 is shutting down')]);
  });

  it('powers the guest down with its host, and boots it again afterwards', async () => {
    const bootId = (): Promise<string> => inGuest('cat /proc/sys/kernel/random/boot_id');
    const before = await bootId();
    // Not synced: only an orderly shutdown is sure to write it.
    await inGuest('echo kept > note');
    const services = (...args: string[]) =>
      cluster.json(2, 'services', ...args, '--dir', cluster.dir(2));
    expect((await services('stop', '--guests')).vms).toEqual([{ vm: 'web', result: 'powered-off' }]);
    await services('start');
    expect(await bootId()).not.toBe(before);
    expect(await inGuest('cat note')).toBe('kept\n');
  }, 2 * debianBootMsMax);
});
