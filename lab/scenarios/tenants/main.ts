/**
 * Two projects on one segment. A guest of one tries to reach the other's and to forge addresses,
 * while guests migrate, a runner restarts and a host's firewall is flushed. Then the hosts' disks
 * and a repository are searched for what an encrypted VM has written.
 */
import { join, relative } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { probeAccelerator } from '../../../lib/kvm/accelerator.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { labSegment } from '../../compose.ts';
import { Lab } from '../../lab.ts';
import { labNetworks } from '../../network/plan.ts';
import { searchForPlaintext } from '../plaintext-search.ts';
import type { ScenarioContext, ScenarioResult } from '../scenario.ts';
import { clientAddress, completed, echoPort, shellPort, TenantStage } from './stage.ts';
import { db, ipv6Of, teller, Traffic, web } from './traffic.ts';

const sum = (counts: Record<string, number>): number =>
  Object.values(counts).reduce((a, b) => a + b, 0);

async function setUp(stage: TenantStage): Promise<void> {
  const { lab, operations } = stage;
  await operations.setRuleSet({ name: 'admin', allow: [`tcp ${shellPort} from ${clientAddress}`] });
  await operations.setRuleSet(
    { name: 'reports', allow: [`tcp ${echoPort} from project bank label role=teller`] });
  for (const [project, first] of Object.entries({ shop: 16, bank: 32 })) {
    await operations.createProject({
      project, segments: [labSegment], ruleSets: ['admin'],
      ranges: [`${labNetworks.vmSegment}.${first}/28`, `${ipv6Of({ name: '', octet: first })}/124`],
    });
  }
  await Promise.all([
    stage.create(web, lab.host(1), { project: 'shop', firewall: { addresses: [ipv6Of(web)] } }),
    stage.create(db, lab.host(1),
      { project: 'shop', firewall: { addresses: [ipv6Of(db)], ruleSets: ['reports'] } }),
    stage.create(teller, lab.host(2),
      { project: 'bank', firewall: { addresses: [ipv6Of(teller)] }, labels: { role: 'teller' } }),
  ]);
}

function events(stage: TenantStage): Record<string, () => Promise<unknown>> {
  const [h1, h2] = [stage.lab.host(1), stage.lab.host(2)];
  const flushBoth = () => Promise.all([h1, h2].map((host) => stage.flushFirewall(host)));
  return {
    'at rest': () => sleep(1_000),
    'db has migrated to the host of teller': () => stage.migrate(db, h2),
    'teller has migrated away': () => stage.migrate(teller, h1),
    'the firewalls of both hosts were flushed': flushBoth,
    'the runner of db was killed, both firewalls were flushed, and the runner is back': () =>
      stage.restartRunner(h2, flushBoth),
  };
}

/** A zero means something only if the same traffic is counted once nothing filters it. */
async function withoutFirewalls({ operations }: TenantStage, traffic: Traffic) {
  for (const [project, vm] of Object.entries({ shop: db.name, bank: teller.name })) {
    await operations.setProjectNetwork({ project, isolation: 'off' });
    await completed(operations.editVm({ vm, changes: { firewall: null } }));
  }
  await pollUntil(async () => Object.values(await traffic.delivered()).every((count) => count > 0),
    { timeoutMs: 30_000, intervalMs: 1_000 });
  return traffic.delivered();
}

async function tryTraffic(stage: TenantStage, { tell }: ScenarioContext) {
  await setUp(stage);
  const traffic = new Traffic(stage);
  await traffic.start();
  tell('web and db of the project shop, and teller of the project bank, share one segment');
  const broken: string[] = [];
  for (const [what, happen] of Object.entries(events(stage))) {
    await happen();
    broken.push(...(await traffic.broken()).map((row) => `${what}: ${row}`));
    tell(`${what}: ${sum(await traffic.delivered())} forbidden packets have arrived, and ${
      broken.length} allowed connections have failed`);
  }
  const [forbiddenPingsSent, delivered] = [await traffic.pingsSent(), await traffic.delivered()];
  for (const row of broken) tell(`failed: ${row}`);
  const unfiltered = await withoutFirewalls(stage, traffic);
  tell(`without firewalls, the same traffic arrives: ${JSON.stringify(unfiltered)}`);
  const kindsNeverSeen = Object.keys(unfiltered).filter((kind) => !(unfiltered[kind]! > 0));
  return {
    forbiddenPacketsDelivered: sum(delivered), allowedConnectionsBroken: broken.length,
    forbiddenPingsSent, deliveredWithoutFirewalls: sum(unfiltered), kindsNeverSeen,
  };
}

async function tryEncryption({ lab, site, client }: TenantStage, { tell }: ScenarioContext) {
  await Promise.all([web, db, teller].map(({ name }) => client.vms.stop(name, { grace: 0 })));
  const [name, folder] = ['backups', join(lab.directories.data, 'repository')];
  await site.run('repository', 'add', name, folder, '--key-file', `${folder}.key`);
  tell('an encrypted and an unencrypted VM each write a marker, are replicated and migrate');
  const { plaintextFound, files, controlFiles } =
    await searchForPlaintext({ lab, client, repository: { name, folder } });
  for (const [kind, found] of Object.entries({ encrypted: files, unencrypted: controlFiles })) {
    const paths = found.map((path) => relative(lab.directories.data, path)).join(', ');
    tell(`files of hosts and repository with the marker of the ${kind} VM: ${paths || 'none'}`);
  }
  return { plaintextFound, foundWithoutEncryption: controlFiles.length };
}

const play = async (stage: TenantStage, context: ScenarioContext) =>
  ({ ...await tryTraffic(stage, context), ...await tryEncryption(stage, context) });

export async function run(context: ScenarioContext): Promise<ScenarioResult> {
  const { accelerator } = await probeAccelerator();
  const lab = await Lab.raise({ hostCount: 2 });
  const leave = (): void => void lab.lower().finally(() => process.exit(130));
  process.once('SIGINT', leave).once('SIGTERM', leave);
  try {
    const stage = await TenantStage.compose(lab, { accelerator, baselines: true });
    context.tell(`two hosts (${accelerator}) and an API server`);
    const seen = await play(stage, context).finally(() => stage.close());
    const isRight = seen.forbiddenPacketsDelivered + seen.allowedConnectionsBroken === 0
      && seen.plaintextFound === 0 && seen.kindsNeverSeen.length === 0;
    const result = { accelerator, ...seen };
    return { outcome: isRight ? 'completed' : 'failed', ...result };
  } finally {
    await lab.lower();
  }
}
