/** `novacron upgrade`: brings the services of this machine to the installed version. */
import { spawnSync } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { failureOfError } from '../../../client/failure-of-error.ts';
import { runnerVersionOf } from '../../../contracts/status/runner-version.ts';
import { version } from '../../../lib/installation.ts';
import { compareReleases } from '../../../lib/releases.ts';
import { requireNoOpenRestore, type Machine } from '../machine.ts';
import { supervisorOf } from '../services.ts';
import { askLedger } from './clients.ts';
import { oldReleases, removeRelease, type OldRelease } from './old-releases.ts';
import { runSteps, stepsLeft } from './progress.ts';
import { readRecord, writeRecord } from './record.ts';
import { refusal, type Step, type Upgrade } from './step.ts';
import { planners } from './steps.ts';

export interface UpgradeOptions
  extends Pick<Upgrade, 'skipsBackup' | 'areMembersUpgraded' | 'report'> {
  readonly isPlan: boolean;
}

export interface OlderHost {
  readonly host: string;
  /** Null for 0.2.0 or earlier. */
  readonly version: string | null;
}

export interface UpgradeResult {
  readonly release: string;
  /** The steps that this run took, or would take. */
  readonly steps: readonly Pick<Step, 'name' | 'summary'>[];
  /** Those that nothing is kept for were removed, or would be. */
  readonly oldReleases: readonly OldRelease[];
  /** Null on a joined host, or if the ledger does not answer. */
  readonly olderHosts: readonly OlderHost[] | null;
  readonly notes: readonly string[];
}

/** The kernel holds the lock until the descriptor closes, so a killed upgrade leaves none. */
export function lockUpgrades({ layout }: Machine): () => void {
  const descriptor = openSync(`${layout.etc}/upgrade.lock`, 'a', 0o600);
  const { status, error } =
    spawnSync('flock', ['--nonblock', '3'], { stdio: ['ignore', 'ignore', 'ignore', descriptor] });
  if (status === 0) return () => closeSync(descriptor);
  closeSync(descriptor);
  throw error ?? refusal('another upgrade or promotion is running on this machine');
}

async function olderHosts({ machine, note }: Upgrade): Promise<OlderHost[] | null> {
  if (machine.founder === null) return null;
  try {
    return (await askLedger(machine, (ledger) => ledger.listHosts()))
      .map(({ facts }) => ({ host: facts.name, version: runnerVersionOf(facts) }))
      .filter((one) => one.host !== machine.host.name
        && (one.version === null || compareReleases(one.version, version) < 0));
  } catch (error) {
    note(`The other hosts' versions are unknown: ${failureOfError(error).detail}`);
    return null;
  }
}

async function upgradeWith(upgrade: Upgrade, isPlan: boolean) {
  const { machine, report } = upgrade;
  const steps: Step[] = [];
  // All are planned first, so that a refusal comes before any change.
  for (const planner of planners) steps.push(...await planner(upgrade));
  const left = stepsLeft(steps, readRecord(machine.layout));
  if (!isPlan) {
    await runSteps(steps, left, { report, save: (names) => writeRecord(machine.layout, names) });
  }
  const old = await oldReleases(machine);
  for (const one of isPlan ? [] : old.filter(({ keptFor }) => keptFor.length === 0)) {
    report(`removing the package novacron-${one.version}`);
    await removeRelease(one.version);
  }
  return {
    release: version, steps: left.map(({ name, summary }) => ({ name, summary })),
    oldReleases: old, olderHosts: await olderHosts(upgrade),
  };
}

/** Failures: upgrade/refused, before any change; upgrade/failed, which a repetition continues. */
export async function upgradeMachine(
  machine: Machine, { isPlan, ...options }: UpgradeOptions,
): Promise<UpgradeResult> {
  requireNoOpenRestore(machine.layout);
  // The services' users must be able to enter new directories.
  process.umask(0o022);
  const notes: string[] = [];
  const note = (line: string): void => void notes.push(line);
  const unlock = isPlan ? undefined : lockUpgrades(machine);
  const upgrade = { ...options, machine, supervisor: supervisorOf(machine), note };
  return { ...await upgradeWith(upgrade, isPlan).finally(unlock), notes };
}
