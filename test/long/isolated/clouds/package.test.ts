/** The cloud guide on a machine that has only the Debian package, with the worker under its unit. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { CloudConfig } from '../../../../contracts/cloud/config.ts';
import { sdkEnvironment } from '../../../../lab/cloud/start.ts';
import { FastTier } from '../../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../../lab/machines/machine.ts';
import { scriptPath } from '../../../../lib/installation.ts';
import { describeInLab } from '../../../support/lab-needs.ts';

const unit = 'novacron-cloud@root';

describeInLab('clouds from the package', () => {
  let tier: FastTier;
  let h1: Machine;

  /** Starts a test cloud on the machine's loopback, and returns its name. */
  async function addCloud(provider: string): Promise<string> {
    const server = await tier.lab.start({
      name: provider, namespace: h1.namespace, ready: 'line',
      command: [process.execPath, scriptPath('lab/cloud/serve.ts'), provider, join(tier.media, provider), '127.0.0.1'],
    });
    const { config } = await server.whenReady();
    const { region } = config as CloudConfig;
    await h1.run(`mkdir -p /etc/novacron/clouds; cat > /etc/novacron/clouds/${provider}.${region}.json`,
      JSON.stringify(config).replaceAll(tier.media, '/media'));
    return `${provider}:${region}`;
  }

  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 1, shared: ['/mnt/backups'] });
    h1 = tier.machine(1);
    await h1.run(`novacron init
      novacron vm create db --image ${await tier.placeSmallGuest()} --memory 192M
      novacron repository add offsite /mnt/backups --key-file key
      systemctl set-environment ${Object.entries(sdkEnvironment).map((pair) => pair.join('=')).join(' ')}
      systemctl enable --now ${unit}`);
  }, 1_200_000);
  afterAll(() => tier?.lower());

  it('moves a VM through all three providers and home, with no further installation', async () => {
    const clouds = await Promise.all(['aws', 'azure', 'gcp'].map(addCloud));
    for (const to of [...clouds, 'h1']) {
      const moved = await h1.novacron(`migrate db --to ${to} --trust-guest --health-text tick --watch`);
      expect(moved).toMatchObject({ outcome: 'completed', target: to });
      // The first shutdown begins while the guest still boots.
      expect(moved).not.toHaveProperty('warnings');
    }
    for (const cloud of clouds) expect(await h1.novacron(`cloud sweep ${cloud} --dry-run`)).toMatchObject({ runs: [] });
  }, 1_200_000);

  it("leaves root's worker the right to give a helper guest its own user", async () => {
    const status = await h1.run(`cat /proc/$(systemctl show -P MainPID ${unit})/status`);
    const capSetuid = 1n << 7n;
    expect(BigInt(`0x${/CapEff:\t(\w+)/.exec(status)![1]}`) & capSetuid).toBe(capSetuid);
    expect(status).toContain('NoNewPrivs:\t1');
  });

  it('restarts the cloud worker in an upgrade', async () => {
    const invocation = () => h1.run(`systemctl is-active ${unit}; systemctl show --property=InvocationID ${unit}`);
    const before = await invocation();
    await h1.run('rm -f /etc/novacron/upgrade.json; novacron upgrade --no-backup');
    expect(await invocation()).not.toBe(before);
  });
});
