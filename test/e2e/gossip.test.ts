/** Real runners hear of each other, and `host list` says so: also that one of them is gone. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax, until } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';

const patienceMs = 90_000;
/** News come every second. */
const newsMsMax = 10_000;
interface Row {
  readonly host: string;
  readonly suspected: boolean | null;
  readonly newsAgeMs: number | null;
  readonly memoryFreeBytes: number | null;
}

describeInLab('hosts that hear of each other', () => {
  let stage: MoveStage;
  beforeAll(async () => { stage = await MoveStage.raise({ hostCount: 3 }); }, stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  const rows = async (): Promise<readonly Row[]> =>
    (JSON.parse(await askOperator(stage, 'host', 'list', '--json')) as { readonly hosts: readonly Row[] }).hosts;
  const isFresh = ({ suspected, newsAgeMs, memoryFreeBytes }: Row): boolean =>
    suspected === false && newsAgeMs !== null && newsAgeMs < newsMsMax && (memoryFreeBytes ?? 0) > 0;
  const untilHeard = async (what: string, isSo: (list: readonly Row[]) => boolean): Promise<void> => {
    await until(what, async () => isSo(await rows()) || null, patienceMs);
  };

  it('are listed with news of seconds, and suspected when their runner is gone', async () => {
    await untilHeard('all are heard', (list) => list.every(isFresh));
    const runner = stage.process('host-h3');
    await runner.kill();
    await untilHeard('h3 is missed, with old news', ([one, two, gone]) =>
      [one, two].every((row) => row !== undefined && isFresh(row))
        && gone?.suspected === true && (gone.newsAgeMs ?? 0) > newsMsMax);
    await stage.lab.start(runner.spec);
    await untilHeard('all are heard again', (list) => list.every(isFresh));
  });

  it('a runner that cannot listen exits, so that its supervisor starts it again', async () => {
    const runner = stage.process('host-h3');
    await runner.kill();
    const { command, namespace } = runner.spec;
    const config = JSON.parse(readFileSync(command.at(-1)!, 'utf8'));
    const path = stage.lab.writeConfig('no-address', {
      ...config, lanes: { ...config.lanes, address: '198.18.2.250' } });
    const { status, stdout, stderr } = spawnSync('ip',
      ['netns', 'exec', namespace!, ...command.slice(0, -1), path],
      { encoding: 'utf8', timeout: 60_000, killSignal: 'SIGKILL' });
    expect(stdout + stderr).toContain('host runner failed');
    expect(status).toBe(1);
  });
});
