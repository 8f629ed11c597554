/**
 * A good flag change reaches three hosts. A bad one is stopped at the first host and rolled back,
 * although the control worker is killed meanwhile. A client writes to a guest throughout.
 */
import { connect, type NovaCron, type RolloutOptions } from '../../../client/index.ts';
import { headline, reportLines } from '../../../contracts/rollout/report.ts';
import type { RolloutStatus } from '../../../contracts/rollout/rollout.ts';
import { mib } from '../../../contracts/units.ts';
import { probeAccelerator } from '../../../lib/kvm/accelerator.ts';
import { OutsideClient } from '../../client/outside-client.ts';
import { composeLab, imageDirectory } from '../../compose.ts';
import { demoAddress, prepareGuest } from '../../demo/guests.ts';
import { placeGuestImage, systemQemuProgram } from '../../guest-image.ts';
import { Lab } from '../../lab.ts';
import type { ScenarioContext, ScenarioResult } from '../scenario.ts';

const hostCount = 3;
/** All hosts share this machine's CPUs, so downtime is noisy. */
const gate: RolloutOptions = { soak: 0, roundTrips: 1, downtimeMargin: '1s' };

export interface RolloutResult extends ScenarioResult {
  readonly goodRolloutHosts: number;
  readonly badRolloutHostsReached: number;
  readonly badRolloutFailure: string | null;
  readonly rollbackMs: number | null;
  readonly controlWorkerKills: number;
  readonly ackedWrites: number;
  readonly lostWrites: number;
  readonly vmRestarts: number;
}

async function follow(
  client: NovaCron, { name }: RolloutStatus, tell: ScenarioContext['tell'],
  onProgress: (status: RolloutStatus) => void = () => undefined,
): Promise<RolloutStatus> {
  let told = '';
  const ended = await client.rollouts.wait(name, { onProgress: (status) => {
    if (headline(status) !== told) tell(told = headline(status));
    onProgress(status);
  } });
  for (const line of reportLines(ended)) tell(`  ${line}`);
  return ended;
}

async function rollOutBoth(
  lab: Lab, client: NovaCron, outside: OutsideClient, tell: ScenarioContext['tell'],
): Promise<RolloutResult> {
  const before = await outside.witness({ op: 'status' });
  await outside.startWriting();
  await client.flags.set('transport', 'off');
  const good = await follow(
    client, await client.rollouts.start('transport=on', { ...gate, request: 'good' }), tell);
  const kills: Promise<unknown>[] = [];
  // Without baselines, a VM that returns to a host is sent in full.
  const started = await client.rollouts.start(
    'state-sync=off', { ...gate, roundTrips: 2, bytesFactor: 1.4, request: 'bad' });
  const bad = await follow(client, started, tell, ({ previous }) => {
    if (kills.length > 0 || Object.keys(previous).length === 0) return;
    tell('the bad change is on its first host: killing the control worker, then starting another');
    const control = lab.started('control');
    kills.push(control.kill().then(() => lab.start(control.spec)));
  });
  await Promise.all(kills);
  await outside.stopWriting();
  const after = await outside.witness({ op: 'status' });
  const { ackedWrites, lostWrites } = await outside.readBack();
  const flags = new Map((await client.flags.list()).map(({ name, on }) => [name, on.length]));
  const figures = {
    goodRolloutHosts: flags.get('transport') ?? 0,
    badRolloutHostsReached: Object.keys(bad.previous).length,
    badRolloutFailure: bad.failure?.detail ?? null, rollbackMs: bad.rollbackMs,
    controlWorkerKills: kills.length, ackedWrites, lostWrites,
    vmRestarts: after.bootId === before.bootId ? 0 : 1,
  };
  const isRight = good.outcome === 'completed' && figures.goodRolloutHosts === hostCount
    && bad.outcome === 'rolled-back' && figures.badRolloutHostsReached === 1
    && flags.get('state-sync') === hostCount && lostWrites === 0 && figures.vmRestarts === 0;
  return { outcome: isRight ? 'completed' : 'failed', ...figures };
}

export async function run({ options, tell }: ScenarioContext): Promise<RolloutResult> {
  const lab = await Lab.raise({ hostCount });
  const closers: (() => Promise<unknown>)[] = [() => lab.lower()];
  const leave = (): void => void lab.lower().finally(() => process.exit(130));
  process.once('SIGINT', leave).once('SIGTERM', leave);
  try {
    placeGuestImage(imageDirectory(lab));
    const { accelerator } = await probeAccelerator();
    const services = await composeLab(
      { lab, program: systemQemuProgram, accelerator, baselines: true, onStep: tell });
    tell(`Temporal's UI: ${services.uiUrl}`);
    const client = await connect({ config: services.operatorConfigPath });
    closers.push(() => client.close());
    const guest = await prepareGuest(lab, { ...options, workingSet: 16 * mib }, tell);
    await client.vms.create(guest.spec, { host: 'h1' });
    const outside = await OutsideClient.whenGuestAnswers({
      labId: lab.id, namespace: lab.plan.clientNamespace, address: demoAddress,
      writeEveryMs: 100, echoEveryMs: 100,
    }, guest.bootMsMax);
    closers.push(() => outside.close());
    tell('a guest runs Redis on h1; a client outside writes to it');
    return await rollOutBoth(lab, client, outside, tell);
  } finally {
    for (const close of closers.toReversed()) await close();
  }
}
