/** A rebalancing that Temporal's timer starts, with real hosts and a real guest. */
import { expect, it, onTestFinished } from 'vitest';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';

const patiently = { timeout: 180_000, interval: 3_000 };

describeInLab('a scheduled rebalancing', () => {
  it('migrates a VM each time that its rule is broken', async () => {
    const stage = await MoveStage.raise({ hostCount: 2 });
    onTestFinished(() => stage.lower(), stageMsMax);
    const run = async (...words: string[]) =>
      expect(JSON.parse(await askOperator(stage, ...words, '--json'))).toMatchObject({ ok: true });
    const [guest] = await Promise.all([
      stage.guest({ name: 'db', octet: 21 }), run('host', 'label', 'h1', 'rack=1'), run('host', 'label', 'h2', 'rack=2')]);
    await run('schedule', 'create', 'rebalance', '--name', 'even', '--every', '10s', '--cooldown', '0', '--downtime-budget', '5s');

    // The second migration shows that a later firing is a new request, and that the options reach it.
    for (const rack of [2, 1]) {
      const [before, target] = [await guest.begin(), stage.lab.host(rack)];
      await run('vm', 'label', 'db', '--rule', `on rack=${rack}`);
      await expect.poll(() => stage.entry(guest.vm), patiently).toMatchObject({ owner: target.name, phase: 'owned' });
      await guest.expectAt(target, before, 1);
    }
    const shown = await askOperator(stage, 'schedule', 'show', 'even');
    expect(shown).toContain('completed');
    expect(shown).not.toContain('failed');
  });
});
