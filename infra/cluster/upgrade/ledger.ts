/** The ledger's part of an upgrade: a single process, or one member of a Raft group. */
import { existsSync } from 'node:fs';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import { keepsUp, memberSilentMsMax } from '../../../contracts/ledger-group.ts';
import type { LedgerGroupView, LedgerMemberView } from '../../../contracts/ledger-group.ts';
import type { HostView } from '../../../contracts/ownership.ts';
import { runnerVersionOf } from '../../../contracts/status/runner-version.ts';
import { readConfigFile } from '../../../lib/input-file.ts';
import { version } from '../../../lib/installation.ts';
import { configPath } from '../machine.ts';
import { isOutdated } from '../services.ts';
import { askLedger } from './clients.ts';
import { awaitService, refusal, restartStep } from './step.ts';
import type { Planner, Step, Upgrade } from './step.ts';

const memberKeys = z.looseObject({
  group: z.looseObject({ id: z.int(), machineListDir: z.string().optional() }).nullish() });

/** Throws if the group would lose, by this member's restart, a majority that it could keep. */
export function requireMajorityWithout({ members }: LedgerGroupView, id: number): void {
  const voters = members.filter(({ role }) => role === 'voter');
  const own = voters.find((one) => one.id === id);
  if (own === undefined || !keepsUp(own) || voters.length < 3) return;
  const away = voters.filter((one) => !keepsUp(one));
  if (2 * (voters.length - away.length - 1) > voters.length) return;
  throw refusal(`the ledger would lose its majority while ${own.name} restarts. Bring back ${
    away.map(({ name }) => name).join(' and ')} first; see \`novacron group status\``);
}

/** `upgrade` restarts a host's runner after its member, so the runner's version covers both. */
export const unconfirmedMembers = (
  { members }: LedgerGroupView, id: number, hosts: readonly Pick<HostView, 'facts'>[],
): LedgerMemberView[] => members.filter((member) => member.id !== id && member.role !== 'outside'
  && !hosts.some(({ facts }) => runnerVersionOf(facts) === version
    && facts.migrationAddress === member.address));

async function readGroup({ machine }: Upgrade): Promise<LedgerGroupView> {
  return await askLedger(machine, (ledger) => ledger.readGroup()) ?? { members: [], wanted: null };
}

/** Only the operator may ask for this. Elsewhere the restart causes an election. */
async function handOverLead(upgrade: Upgrade, { members }: LedgerGroupView, id: number) {
  const next = members.find((one) => one.id !== id && one.role === 'voter' && keepsUp(one));
  const leads = members.some((one) => one.id === id && one.decides);
  if (!leads || next === undefined || upgrade.machine.founder === null) return;
  upgrade.report(`  transferring leadership to ${next.name}`);
  await awaitService(upgrade, 'ledger', async () => {
    const group = await askLedger(upgrade.machine, (ledger) => ledger.transferLead(next.id));
    if (group.members.some((one) => one.id !== id && one.decides)) return;
    throw new CodedError('ownership/unreachable', `${next.name} does not lead yet`);
  });
}

async function memberStep(upgrade: Upgrade, id: number): Promise<Step> {
  // A group without a leader has no majority to lose.
  const check = async (): Promise<LedgerGroupView | null> => {
    const group = await readGroup(upgrade).catch(() => null);
    if (group !== null) requireMajorityWithout(group, id);
    return group;
  };
  const isBehind = await isOutdated(upgrade.supervisor, 'ledger');
  if (isBehind) await check();
  return {
    name: 'ledger', summary: `restart member ${id} of the ledger, and wait until it has caught up`,
    isBehind,
    run: async () => {
      const group = await check();
      if (group !== null) await handOverLead(upgrade, group, id);
      await upgrade.supervisor.relaunch('ledger');
      const restartedAtMs = performance.now();
      await awaitService(upgrade, 'ledger', async () => {
        const sinceMs = performance.now() - restartedAtMs;
        const own = (await readGroup(upgrade)).members.find((one) => one.id === id);
        // Before that time, the leader may have heard only the old process.
        if (own !== undefined && sinceMs > memberSilentMsMax && keepsUp(own)) return;
        throw new CodedError('ownership/unreachable', `member ${id} has not caught up`);
      });
    },
  };
}

/** The new control worker and API server write entries that an older member cannot apply. */
const otherMembersStep = (upgrade: Upgrade, id: number): Step => ({
  name: 'ledger-members', summary: `check that the ledger's other members run ${version}`,
  run: async () => {
    if (upgrade.areMembersUpgraded) return;
    const hosts = await askLedger(upgrade.machine, (ledger) => ledger.listHosts());
    const names = unconfirmedMembers(await readGroup(upgrade), id, hosts).map(({ name }) => name);
    if (names.length === 0) return;
    throw new CodedError('upgrade/failed', `the ledger's members ${names.join(', ')} must run `
      + `${version} before the rest of this machine. Upgrade their machines one at a time. If one `
      + 'is not a host, restart its ledger by hand and add --members-upgraded here');
  },
});

export const ledgerSteps: Planner = async (upgrade) => {
  const { machine, supervisor } = upgrade;
  const path = configPath(machine.layout, 'ledger');
  const isFirst = machine.founder !== null;
  // An operator may have added a member to a joined host.
  if (!isFirst && (!existsSync(path) || await supervisor.isDisabled('ledger'))) return [];
  const { group } = readConfigFile({ path, schema: memberKeys });
  if (!group) {
    return [await restartStep(upgrade, 'ledger', 'restart the ledger',
      () => askLedger(machine, (ledger) => ledger.listHeartbeats()))];
  }
  const member = await memberStep(upgrade, group.id);
  // Control machines would wait for each other, and none of them can be of 0.2.0.
  const awaitsOthers = isFirst && group.machineListDir === undefined;
  return awaitsOthers ? [member, otherMembersStep(upgrade, group.id)] : [member];
};
