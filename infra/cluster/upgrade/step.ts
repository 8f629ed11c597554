/** A step of an upgrade, and what the steps share. */
import { CodedError } from '../../../contracts/failures.ts';
import { failureOfError } from '../../../client/failure-of-error.ts';
import { pollUntil } from '../../../lib/poll.ts';
import type { Machine } from '../machine.ts';
import { isOutdated, type Service, type Supervisor } from '../services.ts';

/** A start takes seconds, and many times that on an emulated or overloaded machine. */
const waitMsMax = 600_000;
const explainEveryMs = 15_000;
const pollEveryMs = 500;

export interface Upgrade {
  readonly machine: Machine;
  readonly supervisor: Supervisor;
  readonly skipsBackup: boolean;
  /** The operator's word that the ledger's other members run this release. */
  readonly areMembersUpgraded: boolean;
  /** Progress. */
  readonly report: (line: string) => void;
  /** Something that the operator must know or do afterwards. */
  readonly note: (line: string) => void;
}

export interface Step {
  readonly name: string;
  readonly summary: string;
  /** Whether the machine shows that the step is needed, whatever the record says. */
  readonly isBehind?: boolean;
  /** Must be safe to interrupt and to repeat. */
  readonly run: () => Promise<void>;
}

/** Returns the steps for one part of a machine. It changes nothing, and throws to refuse. */
export type Planner = (upgrade: Upgrade) => Promise<readonly Step[]>;

export const refusal = (detail: string): CodedError => new CodedError('upgrade/refused', detail);

/** Repeats `check` until it no longer throws. Fails at once if the service keeps exiting. */
export async function awaitService(
  { supervisor, report }: Upgrade, service: Service, check: () => Promise<unknown>,
): Promise<void> {
  let [problem, explainAtMs] = ['', performance.now() + explainEveryMs];
  const outcome = await pollUntil(async () => {
    try {
      await check();
      return 'works';
    } catch (error) {
      problem = failureOfError(error).detail;
    }
    if (await supervisor.hasFailed(service)) return 'exited';
    if (performance.now() < explainAtMs) return null;
    report(`  still waiting (Ctrl-C is safe): ${problem}`);
    explainAtMs = performance.now() + explainEveryMs;
    return null;
  }, { timeoutMs: waitMsMax, intervalMs: pollEveryMs });
  if (outcome === 'works') return;
  throw new CodedError('upgrade/failed', `${service}: ${outcome ?? problem}. Logs: ${
    supervisor.logs}\n${await supervisor.logTail(service)}`);
}

/** The step that restarts a service and waits until `check` passes. */
export const restartStep = async (
  upgrade: Upgrade, service: Service, summary: string, check: () => Promise<unknown>,
): Promise<Step> => ({
  name: service, summary, isBehind: await isOutdated(upgrade.supervisor, service),
  run: async () => {
    await upgrade.supervisor.relaunch(service);
    await awaitService(upgrade, service, check);
  },
});
