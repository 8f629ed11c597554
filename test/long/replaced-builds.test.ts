/**
 * Runners and control worker are replaced by another build in the middle of a move: by an earlier
 * one, whose runners know fewer words, and by this one again. Told to stop they end at once, and
 * who follows goes on with the move; asked to finish they take no new one and wait.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { mib } from '../../contracts/units.ts';
import { runCommand } from '../../lab/command.ts';
import type { LabProcess } from '../../lab/processes.ts';
import { installationRoot, scriptPath } from '../../lib/installation.ts';
import { commandOf, installEarlierBuild } from '../support/earlier-build.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { completed, MoveStage, stageMsMax, until } from '../support/move-stage.ts';
import type { StageGuest } from '../support/move-stage.ts';

/** A guest of these takes some 15 s. */
const policy = { bandwidthBytesPerSecond: 8_000_000 };
const builds = ['earlier', 'this'] as const;
type Build = (typeof builds)[number];

describeInLab('processes are replaced by another build', () => {
  let stage: MoveStage;
  let [guest, other]: StageGuest[] = [];
  let control: LabProcess;
  const folders = { earlier: '', this: installationRoot };

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2 });
    folders.earlier = await installEarlierBuild(join(stage.lab.directories.data, 'earlier'));
    control = stage.lab.started('control');
    guest = await stage.guest({ name: 'kept', octet: 200, dataMib: 48,
      disk: { format: 'raw', sizeBytes: 32 * mib, sourceImage: null } });
    other = await stage.guest({ name: 'later', octet: 201 });
  }, stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  const startNext = ({ spec }: LabProcess, build: Build): Promise<LabProcess> =>
    stage.lab.start({ ...spec, command: commandOf(spec.command, folders[build]) });

  /** Beside the one that runs, as on a second machine; new moves go to it. */
  async function startNextControl(build: Build): Promise<LabProcess> {
    const name = `control-${build}`;
    const config = JSON.parse(readFileSync(
      join(stage.lab.directories.data, 'control.json'), 'utf8')) as object;
    const path = stage.lab.writeConfig(name, {
      ...config, buildId: build, codec: null, metrics: null, faultSocket: null });
    const command = [...commandOf(control.spec.command, folders[build]).slice(0, -1), path];
    return stage.lab.start({ ...control.spec, name, command });
  }

  it.each(builds)('in mid-move, one after another, by the %s one', async (build) => {
    const before = await guest!.begin();
    const [source, target] = [await guest!.host(), await guest!.otherHost()];
    const { migration, outcome } = await stage.move({
      vm: guest!.vm, target: target.name, policy });
    for (const host of [source, target]) {
      await stage.untilSent(migration, 8 * mib);
      const runner = stage.lab.started(`host-${host.name}`);
      const toldAtMs = performance.now();
      await runner.stop();
      const endedMs = performance.now() - toldAtMs;
      await startNext(runner, build);
      console.info(`${host.name}: ended after ${endedMs.toFixed(0)} ms, its successor was ready `
        + `after ${(performance.now() - toldAtMs).toFixed(0)} ms`);
    }
    await stage.untilSent(migration);
    const next = await startNextControl(build);
    control.signal('SIGUSR2');
    await until('it says what it waits for', () =>
      control.log().includes('1 running workflows of this build') || null, 20_000);
    await completed(outcome);
    await guest!.expectAt(target, before, 1);
    await until('the old control worker ends by itself', () => !control.isRunning() || null, 20_000);
    expect(control.log()).toMatch(/"msg":"stopped"/);
    control = next;
  });

  it('when their moves are over, and what was begun meanwhile waits for the next', async () => {
    const before = await Promise.all([guest!.begin(), other!.begin()]);
    const [source, target] = [await guest!.host(), await guest!.otherHost()];
    expect((await other!.host()).name).toBe(source.name);
    const first = await stage.move({ vm: guest!.vm, target: target.name, policy });
    await stage.untilSent(first.migration);
    const runners = [source, target].map(({ name }) => stage.lab.started(`host-${name}`));
    const finishing = Promise.all([source, target].map(({ name }) => runCommand([
      process.execPath, scriptPath('runners/host/local-cli.ts'),
      '--socket', join(stage.lab.directories.runtime, name, 'host.sock'), 'finish'])));
    await until('they finish', () =>
      runners.every((runner) => runner.log().includes('"op":"finish"')) || null, 10_000);
    const second = await stage.move({ vm: other!.vm, target: target.name });
    await completed(first.outcome);
    for (const said of await finishing) expect(said).toMatch(/has (ended|exited); its VMs/);
    expect(runners.map((runner) => runner.isRunning())).toEqual([false, false]);
    expect(await stage.entry(other!.vm)).toMatchObject({ phase: 'owned', owner: source.name });
    await Promise.all(runners.map((runner) => startNext(runner, 'earlier')));
    await completed(second.outcome);
    await guest!.expectAt(target, before[0], 1);
    await other!.expectAt(target, before[1], 1);
  });
});
