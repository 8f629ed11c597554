/**
 * The host runner: `node runners/host/main.ts --config FILE`, one per host, run as root in the
 * host's network namespace. It only wires the parts. It first opens its local socket and boots the
 * VMs that need no ledger; then it joins the ledger, adopts the other VMs, polls the host's task
 * queue and logs "ready". SIGTERM stops it; the VMs keep running.
 */
import { once } from 'node:events';
import type { Logger } from 'pino';
import { CodedError } from '../../contracts/failures.ts';
import { timing } from '../../contracts/limits.ts';
import { awaitAddressesAndMounts } from '../../lib/boot-wait.ts';
import { readSubordinateRanges, uidRangeProblem } from '../../lib/uid-range.ts';
import { registerCertificateMetrics } from '../certificate-metrics.ts';
import { hostConfig, loadServiceConfig, type HostConfig } from '../config.ts';
import { EdgeProfile } from '../edge/edge-profile.ts';
import { openFaultPoints } from '../fault-injection/fault-points-server.ts';
import { raiseThisProcess } from '../cpu-priority.ts';
import { createLogger, createMetrics } from '../telemetry.ts';
import { sharedNetworks } from '../segments.ts';
import { HostFunctions } from './functions/host-functions.ts';
import { HostGossip } from './gossip/host-gossip.ts';
import { HostHealth } from './health/host-health.ts';
import { StatusReporter } from './health/status-reporter.ts';
import { HostRunner } from './host-runner.ts';
import { answerRead } from './host-reads.ts';
import { localSocketOf, requireNoRunner } from './local-api.ts';
import { launchChosenBuild } from './rollout/runner-builds.ts';
import { joinEvent, joinOrLeave, sendHeartbeat } from './startup/membership.ts';
import { openContext } from './startup/open-context.ts';
import {
  drainMs, openWorker, operationsOf, serveLocally, type Polling,
} from './startup/serving.ts';

/** EX_CONFIG; the systemd unit does not restart the runner after it. */
const removedExitCode = 78;

/** Resolves at once on a signal; the next runner continues the migrations. See also finish.ts. */
const untilStopped = ({ finish }: HostRunner, log: Logger): Promise<void> =>
  Promise.race([once(process, 'SIGTERM'), once(process, 'SIGINT'), finish.over])
    .then(() => log.info('stopping; the VMs keep running'));

/** These settings are unsafe, but refusing them would leave running VMs without a runner. */
function warnAboutConfig(config: HostConfig, log: Logger): void {
  for (const problem of sharedNetworks(config)) log.warn(`segments: ${problem}`);
  const overlap = uidRangeProblem(config.uidBase, readSubordinateRanges());
  if (overlap !== null) log.warn(`uidBase: ${overlap}`);
}

async function run(config: HostConfig, log: Logger): Promise<void> {
  const unraised = await raiseThisProcess({ session: false });
  if (unraised !== null) {
    log.warn({ why: unraised }, 'CAP_SYS_NICE is missing: migrations compete with guests for CPU');
  }
  let hasJoined = false;
  let polling: Polling | null = null;
  let renewing: NodeJS.Timeout | undefined;
  const gossip = config.gossip ? new HostGossip() : null;
  const { context, ledger, leases, network, crossSite, close } = await openContext(config, log, {
    runner: () => (hasJoined ? runner : null), gossip,
    read: (query): Promise<unknown> => answerRead(context, functions, query),
    witnessEndsAtMs: (entry) => runner.recovery.guard.witness.endsAtMs(entry),
  });
  const runner: HostRunner = new HostRunner(context);
  const heartbeat = () => joinEvent({ ...context, facts: runner.connectivity.facts });
  let isConnected = false;
  const rejoin = (): void =>
    void sendHeartbeat(context, heartbeat(), runner).then((responded) => (isConnected = responded));
  const status = new StatusReporter({ ...context, ledger, guestHealth: runner.guestHealth });
  context.replication.events.on('requestedPoint', () => void status.refresh());
  const edge = config.edge
    ? await EdgeProfile.open({ context, ledger, runner, rejoin, status }) : null;
  const registry = createMetrics({ process: 'host', name: config.name });
  registerCertificateMetrics(registry, config.tls);
  const functions = new HostFunctions(config, log, async () => ({
    runningVms: await context.hypervisor.living(), isConnected: edge?.isConnected ?? isConnected,
  }));
  const health = new HostHealth({ context, network, ledger, registry, restores: runner.restores });
  const closeLocal = await serveLocally({
    context, runner, edge, functions, registry, health, reports: ledger, polling: () => polling });
  runner.autonomy.start();
  log.info('serving locally');
  const stopped = untilStopped(runner, log);
  const connect = async (): Promise<Polling> => {
    await runner.connectivity.readLinks();
    await joinOrLeave(context, heartbeat(), runner);
    hasJoined = true;
    renewing = setInterval(() => {
      leases.renewAll().catch((error: unknown) => log.error({ err: error }, 'renewing failed'));
      if (edge === null) rejoin();
      void status.report();
    }, timing.leaseRenewEveryMs);
    // First what a lease has stopped goes on: adoption asks the VMMs.
    await leases.renewAll();
    await runner.ownership.adopt();
    runner.watch(edge?.isAtRest);
    edge?.connect();
    return openWorker(
      context, runner, operationsOf({ runner, context, registry, crossSite }), functions);
  };
  let faults: Awaited<ReturnType<typeof openFaultPoints>> = null;
  try {
    polling = await Promise.race([connect(), stopped.then(() => null)]);
    if (polling === null) return;
    faults = await openFaultPoints(config, context);
    await gossip?.start(context, registry);
    const running = polling.worker.runUntil(stopped);
    health.recheck();
    log.info({ facts: { ...context.facts, cpuFlags: context.facts.cpuFlags.length } }, 'ready');
    await running;
  } finally {
    clearInterval(renewing);
    functions.close();
    await Promise.all(
      [closeLocal(), faults?.close(), gossip?.close(), edge?.close(), runner.close()]);
    await close();
    await polling?.connection.close();
  }
}

const config = loadServiceConfig(hostConfig);
const log = createLogger({ process: 'host', name: config.name, level: config.logLevel });
try {
  await awaitAddressesAndMounts(config, log);
  // A start discards unfinished work, which must not be that of a runner that is alive.
  await requireNoRunner(localSocketOf(config));
  await launchChosenBuild(config, log);
  warnAboutConfig(config, log);
  await run(config, log);
  log.info('stopped');
  // A runner that never connected still has retries under way.
  setTimeout(() => process.exit(), drainMs).unref();
} catch (error) {
  log.fatal({ err: error }, 'host runner failed');
  const isRemoved = error instanceof CodedError && error.code === 'host/removed';
  // Connections that are already open would keep the process alive, and systemd from restarting it.
  process.exit(isRemoved ? removedExitCode : 1);
}
