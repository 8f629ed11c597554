/** Flags and flag rollouts through the CLI, with real runners and a real probe VM. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { connect, type NovaCron } from '../../client/index.ts';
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

  it('waits for approval after the canary, excludes other rollouts, and is undone', async () => {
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
