/** What happens to the migration network of a stage: firewalls, and addresses that change. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { runCommand } from '../../lab/command.ts';
import { labNetworks, type LabHost } from '../../lab/network/plan.ts';
import type { MoveStage } from './move-stage.ts';

/** Drops what comes to any host over that network and matches, in the words of nft; null: nothing. */
export async function dropIncoming({ lab }: MoveStage, match: string | null): Promise<void> {
  for (const { namespace, migrationInterface } of lab.plan.hosts) {
    await runCommand(['ip', 'netns', 'exec', namespace, 'nft', '-f', '-'], { input: [
      'add table ip wall', 'add chain ip wall input { type filter hook input priority 0; }',
      'flush chain ip wall input',
      ...match === null ? [] : [`add rule ip wall input iifname ${migrationInterface} ${match} drop`],
      '',
    ].join('\n') });
  }
}

/** Takes a host's address away and gives it this one; its runner is told nothing. */
export async function setAddress(host: LabHost, address: string): Promise<void> {
  const device = `dev ${host.migrationInterface}`;
  await runCommand(['ip', '-n', host.namespace, '-batch', '-'], {
    input: `addr flush ${device}\naddr add ${address}/${labNetworks.prefixLength} ${device}\n` });
}

/** The same as an operator does it: with host.json changed, and the runner started anew. */
export async function renumber(stage: MoveStage, host: LabHost, address: string): Promise<void> {
  await setAddress(host, address);
  const path = join(stage.lab.directories.data, `host-${host.name}.json`);
  const config = JSON.parse(readFileSync(path, 'utf8')) as Record<'peer' | 'lanes', object>;
  writeFileSync(path, JSON.stringify({
    ...config, peer: { ...config.peer, address }, lanes: { ...config.lanes, address } }));
  await stage.killAndRestart(`host-${host.name}`);
}
