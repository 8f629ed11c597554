/** Flags and flag rollouts through the CLI, with real runners and a real probe VM. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { connect, type NovaCron } from '../../client/index.ts';
import { ranked } from '../../contracts/rollout/cohort.ts';
import { installationRoot } from '../../lib/installation.ts';
import { itLong } from '../support/it-long.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, until } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';

describeInLab('a flag rollout', () => {
  let stage: MoveStage;
  let client: NovaCron;
  const hostsWithout = async (flag: string): Promise<readonly string[] | undefined> =>
    (await client.flags.list()).find(({ name }) => name === flag)?.off;

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2, baselines: true });
    client = await connect({ config: stage.services.operatorConfigPath });
  });
  afterAll(async () => {
    await client?.close();
    await stage?.lower();
  });

  it('has a direct form, `flag set`, with stable cohorts and checked input', async () => {
    await expect(client.flags.set('quick', 'off')).rejects.toThrow('the flag takes one of kill-switch, ');
    await expect(client.flags.set('bundles', 'off', { percent: 101 })).rejects.toThrow('from 0 to 100');
    await expect(client.flags.set('bundles', 'off', { hosts: ['h9'] })).rejects.toMatchObject({ code: 'host/unknown' });
    expect(await askOperator(stage, 'flag', 'set', 'bundles', 'off', '--percent', '10'))
      .toBe(`bundles is off for 1 of 2: ${ranked(['h1', 'h2'], 'bundles')[0]}\n`);
    expect((await client.flags.reset('bundles')).off).toEqual([]);
  });

  itLong('waits for approval after the canary, excludes other rollouts, and is undone', async () => {
    await askOperator(stage, 'rollout', 'start', 'quic=off', '--approval', '--request', 'one',
      '--soak', '0', '--round-trips', '0');
    await until('the canary passes', async () => {
      const { phase, failure } = await client.rollouts.get('one');
      expect(failure).toBeNull();
      return phase === 'approval' || null;
    }, 180_000);
    expect(await hostsWithout('quic')).toHaveLength(1);
    expect(await client.rollouts.start('filler=off'))
      .toMatchObject({ outcome: 'refused', failure: { code: 'rollout/open', detail: 'one has h1, h2' } });

    await client.rollouts.command('one', 'approve');
    expect(await client.rollouts.wait('one'))
      .toMatchObject({ outcome: 'completed', hosts: { h1: 'changed', h2: 'changed' } });
    expect(await hostsWithout('quic')).toEqual(['h1', 'h2']);

    expect(await askOperator(stage, 'rollout', 'undo', 'one')).toContain('one.undo (quic=off): undone');
    expect(await hostsWithout('quic')).toEqual([]);
  });

  itLong('runs a function as a health check, and does not begin without it', async () => {
    const options = { hosts: 'h1', soak: 0, roundTrips: 0, function: 'echo' };
    expect(await client.rollouts.start('filler=off', options)).toMatchObject({
      outcome: 'refused', failure: { detail: expect.stringContaining('function on h1: no data') } });
    await askOperator(stage, 'function', 'deploy', 'echo', join(installationRoot, 'examples/functions/echo.wat'), '--host', 'h1');
    const { name } = await client.rollouts.start('filler=off', options);
    expect(await client.rollouts.wait(name)).toMatchObject({
      outcome: 'completed', waves: [{ checks: [{ figure: 'boot' }, { figure: 'function', verdict: 'pass' }] }] });
  });

  it('is rolled back when the probe sends more bytes, and names that figure', async () => {
    const ended = JSON.parse(await askOperator(
      stage, 'rollout', 'start', 'state-sync=off', '--bytes-factor', '1.4', '--round-trips', '2',
      '--downtime-margin', '10s', '--soak', '0', '--watch', '--json'));
    expect(ended).toMatchObject({
      exitCode: 4, rollout: { outcome: 'rolled-back', waves: [{ state: 'stopped' }, { state: 'waiting' }] },
      failure: { code: 'rollout/gate', detail: expect.stringMatching(/^bytes on h\d: fail, .* inbound/) },
    });
    expect(await hostsWithout('state-sync')).toEqual([]);
    expect(await client.vms.list()).toEqual([]);
  });
});
