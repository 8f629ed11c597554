/** A host's rollout activities, and the runner's reaction to its version setting. */
import { lookup } from 'node:dns/promises';
import { networkInterfaces } from 'node:os';
import { CodedError } from '../../../contracts/failures.ts';
import { runnerVersionKey } from '../../../contracts/rollout/rollout.ts';
import type { RolloutHostActivities } from '../../../contracts/rollout/rollout.ts';
import { hasSettings } from '../../../contracts/rollout/settings.ts';
import { pollUntil } from '../../../lib/poll.ts';
import type { Finish } from '../finish.ts';
import type { HostContext } from '../host-context.ts';
import { Hooks } from './hooks.ts';
import { RunnerUpdate } from './runner-builds.ts';

/** Settings arrive with the next heartbeat, which is due within two seconds. */
const settingsWait = { timeoutMs: 5_000, intervalMs: 25 };

/** The addresses or DNS names that belong to this machine. Failure: rollout/refused. */
export async function ownAddresses(addresses: readonly string[]): Promise<string[]> {
  const own = Object.values(networkInterfaces()).flat().map((one) => one?.address);
  const isOwn = await Promise.all(addresses.map(async (name) => {
    const found = await lookup(name, { all: true }).catch(() => {
      throw new CodedError('rollout/refused', `the ledger member ${name} cannot be resolved`);
    });
    return found.some(({ address }) => own.includes(address) || address.startsWith('127.'));
  }));
  return addresses.filter((_, index) => isOwn[index]);
}

/** Call it once the runner is connected to Temporal: it also confirms a version on trial. */
export function startRolloutActivities(
  { config, settings, hypervisor, log }: HostContext, finish: Finish,
): RolloutHostActivities {
  const hooks = new Hooks({ ...config, livingVms: () => hypervisor.living() });
  const update = new RunnerUpdate(config, () => finish.ask());
  const followVersion = (): Promise<boolean> =>
    settings.delivered.then(() => update.follow(settings.current[runnerVersionKey]));
  const follow = (): void => void followVersion().catch((error: unknown) => {
    log.error({ error: String(error) }, 'the runner stays on its version');
  });
  settings.onChange(follow);
  follow();
  return {
    awaitSettings: async ({ settings: wanted }) => {
      const isApplied = await pollUntil(() => hasSettings(settings.current, wanted), settingsWait)
        && (!(runnerVersionKey in wanted) || await followVersion());
      if (!isApplied) throw new CodedError('rollout/pending', 'it has not applied the change');
    },
    checkRunnerVersion: ({ version }) => update.prepare(version),
    checkHook: async ({ hook, addresses }) =>
      (hooks.find(hook).reboots ? ownAddresses(addresses ?? [config.ledger.address]) : []),
    runHook: ({ hook, request, timeoutMs }) => hooks.poll(hook, request, timeoutMs),
  };
}
