/** Takes a backup every hour. It is not a Temporal schedule, so it works while Temporal is down. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { publicFileMode, writeFileAtomically } from '../../../lib/atomic-file.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { layoutOf, readMachine } from '../machine.ts';

export const backupTimer = 'novacron-backup.timer';
/** The first run leaves time for the services to start, and for hosts to join a new cluster. */
const [firstAfterMinutes, everyMinutes, runMinutesMax] = [10, 60, 50];

export const writeBackupTimer = (): Promise<void> => writeFileAtomically({
  path: join('/etc/systemd/system', backupTimer), mode: publicFileMode,
  data: [
    `# Overwritten by \`novacron services start\`; use \`systemctl edit ${backupTimer}\`.`,
    '[Unit]', 'Description=NovaCron cluster backup every hour', '',
    '[Timer]', `OnActiveSec=${firstAfterMinutes}min`, `OnUnitActiveSec=${everyMinutes}min`, '',
    '[Install]', 'WantedBy=timers.target', '',
  ].join('\n'),
});

/** The timer of a first machine without systemd. On any other machine it returns at once. */
export async function keepBackedUp(etc: string): Promise<void> {
  const dir = etc === layoutOf(null).etc ? null : dirname(etc);
  // Both throw on a machine that was set up by hand.
  const machine = await Promise.resolve().then(() => readMachine(layoutOf(dir))).catch(() => null);
  if (!machine?.founder || machine.host.systemd || machine.layout.etc !== etc) return;
  const argv = [scriptPath('infra/cluster/backup/main.ts'), ...dir === null ? [] : [dir]];
  for (let minutes = firstAfterMinutes; ; minutes = everyMinutes) {
    await sleep(minutes * 60_000);
    const child =
      spawn(process.execPath, argv, { stdio: 'inherit', timeout: runMinutesMax * 60_000 });
    await once(child, 'exit').catch(() => undefined);
  }
}
