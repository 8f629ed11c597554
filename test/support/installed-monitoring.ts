/** Graphs and e-mail on an installed cluster, under its units. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { parseEndpoint } from '../../contracts/input/fields.ts';
import type { FastTier } from '../../lab/machines/fast-tier.ts';
import { openForward } from '../../lab/port-forward.ts';
import { scriptPath } from '../../lib/installation.ts';
import { startMailServer } from './mail-server.ts';

const patiently = { timeout: 240_000, interval: 5_000 };

/** Needs the protected VM `web` on h2. */
export async function expectGraphsAndEmail(tier: FastTier): Promise<void> {
  const h1 = tier.machine(1);
  for (const command of ['vm usage web', 'host usage h2']) {
    await expect.poll(() => h1.run(`novacron ${command}`), patiently).toMatch(/CPU used.*Memory used.*RPO/s);
  }
  const { settings: { server }, login, messages } = await startMailServer();
  const [endpoint, socket] = [parseEndpoint(server)!, { path: join(tier.lab.directories.runtime, 'mail.sock') }];
  const outside = await openForward({ listen: socket, connect: endpoint });
  const inside = await tier.lab.start({ name: 'mail', namespace: h1.namespace, ready: 'line',
    command: [process.execPath, scriptPath('lab/port-forward.ts'), JSON.stringify([{ listen: endpoint, connect: socket }])] });
  onTestFinished(() => inside.stop().finally(() => outside.close()));
  writeFileSync(h1.path('/root/mail.pem'), login.ca);
  writeFileSync(h1.path('/root/mail-password'), login.password);
  await h1.run(`novacron email set --server ${server} --from vms@example.net --to ops@example.net \\
    --user vms --password-file mail-password --ca-file mail.pem; novacron email test`);
  await h1.run('echo "{name: lost, repository: backups, vms: [{name: absent}]}" >lost.yaml; ! novacron drill run lost.yaml');
  await expect.poll(messages, patiently).toMatchObject([{ subject: 'NovaCron: test message' }, { text: expect.stringContaining('The drill failed') }]);
  expect(await h1.run('novacron email remove; journalctl --no-pager -u novacron-api')).not.toContain('word-7');
}
