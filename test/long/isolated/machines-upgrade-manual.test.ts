/** The manual's upgrade commands on a cluster of 0.2.0: what it stored, and its programs, still work. */
import { rmSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { OutsideClient } from '../../../lab/client/outside-client.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import { commandIn } from '../../../lab/processes.ts';
import { upgradeCommands } from '../../../lab/scenarios/machines/manual.ts';
import { offerDeb, readersMachines } from '../../../lab/scenarios/machines/reader.ts';
import { version } from '../../../lib/installation.ts';
import { attempt, succeed } from '../../support/integration-tools.ts';
import { stopAtFirstFailure } from '../../support/dependent-cases.ts';
import { describeInLab } from '../../support/lab-needs.ts';
import { allowBackups, formReleasedCluster, printed, serviceReleases } from '../../support/released-machines.ts';
import { buildReleasedSdk } from '../../support/released-sdks.ts';
import { unpackRelease } from '../../support/released-source.ts';

const patiently = { timeout: 300_000, interval: 2_000 };
const slowMsMax = 1_800_000;
const apiUrl = 'http://127.0.0.1:7480';
const oldCli = '/opt/novacron-0.2.0/bin/novacron';

const digestScript = `
  import { createHash } from 'node:crypto';
  import { readFileSync } from 'node:fs';
  import { Repository } from './lib/repository/repository.js';
  const repository = new Repository(
    { url: 'file:///mnt/backups', key: readFileSync('/root/key', 'utf8').trim(), credentials: null });
  const [digests, length] = [{}, 16 << 20];
  for (const { id, vm, branch, sequence, disks } of JSON.parse(readFileSync('/root/points.json')).points) {
    const [reader, hash] = [await repository.openPoint({ vm, branch, sequence }), createHash('sha256')];
    for (const [disk, size] of Object.entries(disks)) {
      for (let offset = 0; offset < size; offset += length) hash.update(await reader.read({ disk, offset, length }));
    }
    await reader.close();
    digests[id] = hash.digest('hex');
  }
  console.log(JSON.stringify(digests));`;

describeInLab('a cluster of release 0.2.0, upgraded as the manual says', () => {
  let tier: FastTier;
  let h1: Machine;
  let client: OutsideClient;
  let oldPoints: Record<string, string>;
  let [release, bootId] = ['', ''];
  const tokens = { operator: '', viewer: '', admin: '' };

  /** The digest of each point's disks by its id, as one installed version lists and reads them. */
  const pointsAsReadBy = async (installed: string): Promise<Record<string, string>> => JSON.parse(await h1.run(
    `cd /opt/novacron-${installed}; bin/novacron points web --limit 1000 --json </dev/null >/root/points.json
    node_modules/.bin/node --input-type=module`, digestScript));
  const vmms = () => [...tier.vmmsOf(h1, 'db'), ...tier.vmmsOf(tier.machine(2), 'web')];

  stopAtFirstFailure();
  beforeAll(async () => {
    release = unpackRelease('deeae5f1');
    tier = await FastTier.raise(readersMachines);
    h1 = tier.machine(1);
    await allowBackups(tier);
    await offerDeb(tier, await formReleasedCluster(tier));
    const create = `--host h1 --image ${await tier.placeSmallGuest()} --memory 192M`;
    await h1.run(`novacron vm create web ${create}`);
    client = await tier.outsideClient();
    ({ bootId } = await client.witness({ op: 'status' }));
    await client.startWriting();
    await h1.run(`novacron vm create db ${create}
      novacron repository add backups /mnt/backups --key-file key
      setfacl -Rm u:novacron-control:rwX,d:u:novacron-control:rwx /mnt/backups
      novacron protect web --to backups --rpo 10min
      novacron vm snapshot create web before
      novacron migrate web --to h2 --downtime-budget 5s --watch
      novacron backup web
      novacron schedule create migrate web --to h1 --cron '0 2 29 2 *' --name leap-day
      novacron rollout start compression=off --request waiting --approval --round-trips 0 --soak 0s`);
    for (const role of ['operator', 'viewer', 'admin'] as const) {
      tokens[role] = (await h1.run(`novacron token create old-${role} --role ${role}`)).trim();
    }
    await h1.run('novacron token revoke old-admin');
  }, 2 * slowMsMax);
  afterAll(async () => {
    await client?.close();
    await tier?.lower();
    rmSync(release, { recursive: true, force: true });
  });

  it('has a waiting rollout, and points of different content', async () => {
    await expect.poll(() => h1.run('novacron rollout show waiting'), patiently).toMatch(/approv/);
    oldPoints = await pointsAsReadBy('0.2.0');
    expect(new Set(Object.values(oldPoints)).size).toBeGreaterThanOrEqual(3);
  });

  it('replaces every service, and no QEMU', async () => {
    const before = vmms();
    expect(before).toHaveLength(2);
    for (const machine of tier.machines) {
      for (const command of upgradeCommands()) expect(await printed(machine, command)).toMatch(/exit 0$/);
      expect(new Set(Object.values(await serviceReleases(machine)))).toEqual(new Set([version]));
    }
    expect(vmms()).toEqual(before);
  }, slowMsMax);

  it('keeps the roles of tokens, and a revoked one revoked', async () => {
    const status = (token: string, request: string) =>
      h1.run(`curl -s -o /dev/null -w '%{http_code}' -H @- ${apiUrl}/v1/${request}`, `Authorization: Bearer ${token}`);
    expect(await status(tokens.viewer, 'vms')).toBe('200');
    expect(await status(tokens.viewer, `vms/web/migrate --json '{"to":"h1"}'`)).toBe('403');
    expect(await status(tokens.admin, 'vms')).toBe('401');
  });

  it('reads the same bytes from every old point, and restores each', async () => {
    const points = await pointsAsReadBy(version);
    expect.soft(points).toMatchObject(oldPoints);
    for (const point of [...Object.keys(points), 'snapshot:before']) {
      expect(await printed(h1, `novacron restore web --point ${point} --as copy --wait`)).toMatch(/copy runs on.*exit 0$/s);
      await h1.run('novacron vm delete copy --yes');
    }
  }, slowMsMax);

  it('finishes the running workflow, runs the schedule and stores a point, through the old CLI', async () => {
    for (const [command, shown] of Object.entries({
      'backup web': /^point /, 'rollout approve waiting': /waiting/, 'rollout watch waiting': /completed/,
      'schedule list': /leap-day/, 'schedule trigger leap-day --watch': /: completed/, 'vm list': /web.*h1/,
      'token list': /old-operator/, 'vm snapshot list web': /before/, 'status': /h2/,
    })) {
      const output = await printed(h1, `${oldCli} ${command}`);
      expect.soft(output, command).toMatch(shown);
      expect.soft(output, command).toMatch(/exit 0$/);
    }
  });

  it.each([['typescript', 'h2'], ['python', 'h1'], ['go', 'h2'], ['rust', 'h1']] as const)(
    'migrates with the old %s SDK and an old token', async (language, target) => {
      const command = commandIn(h1.namespace, await buildReleasedSdk(release, language));
      const env = { NOVACRON_API_URL: apiUrl, NOVACRON_API_TOKEN: tokens.operator };
      expect(await succeed([...command, 'web', target], { env })).toContain(`web runs on ${target}`);
      expect(await attempt([...command, 'absent', target], { env }))
        .toMatchObject({ code: 1, stderr: expect.stringContaining('vm/unknown') });
    }, slowMsMax);

  it('reads every old point after `repository upgrade` too', async () => {
    expect(await printed(h1, 'novacron repository upgrade backups --yes; novacron backup web')).toMatch(/exit 0$/);
    expect(await pointsAsReadBy(version)).toMatchObject(oldPoints);
  });

  it('has the same guest, which has lost no write', async () => {
    await client.stopWriting();
    expect(await client.readBack()).toMatchObject({ lostWrites: 0, connectionLost: false });
    expect(await client.witness({ op: 'status' })).toMatchObject({ bootId });
    expect(await printed(h1, 'novacron status')).toMatch(/exit 0$/);
  });
});
