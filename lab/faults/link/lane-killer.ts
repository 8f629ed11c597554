/** Resets lanes of a host from outside, as a firewall that forgets a connection does. */
import { runCommand } from '../../command.ts';
import type { LabHost } from '../../network/plan.ts';
import { labPorts } from '../../ports.ts';
import type { Random } from '../../sim/random.ts';

/**
 * Resets one of the host's TCP lanes, and each other one with a chance of a half. Answers how many
 * the kernel did reset: none without CONFIG_INET_DIAG_DESTROY.
 */
export async function killLanes({ namespace }: LabHost, random: Random): Promise<number> {
  const sockets = async (options: string, filter: string): Promise<string[]> =>
    (await runCommand(['ss', '-N', namespace, options, 'state', 'established', filter]))
      .split('\n').filter((line) => line.trim() !== '');
  const port = labPorts.lanes;
  const lanes = await sockets('-Htn', `( sport = :${port} or dport = :${port} )`);
  if (lanes.length === 0) return 0;
  const first = random.pick(lanes);
  const chosen = lanes.filter((lane) => lane === first || random.isHit(0.5)).map((lane) => {
    const [, , local, peer] = lane.trim().split(/\s+/);
    return `( src ${local} and dst ${peer} )`;
  });
  return (await sockets('-HtnK', chosen.join(' or '))).length;
}
