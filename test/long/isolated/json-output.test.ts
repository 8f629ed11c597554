/** On a tour of the CLI, `--json` keeps the exit codes, fields and types of release 0.2.0. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { installationRoot } from '../../../lib/installation.ts';
import { readFixture } from '../../compat/fixture.ts';
import { outputBreaks } from '../../compat/json-shape.ts';
import { raiseTourLab, type Answer, type TourLab } from '../../compat/tour-lab.ts';
import { chapters, runChapter } from '../../compat/tour.ts';
import { describeInLab } from '../../support/lab-needs.ts';

const released = readFixture<Record<string, Answer>>('0.2.0/tour');

describeInLab('the JSON output of release 0.2.0', () => {
  let stage: TourLab;
  beforeAll(async () => { stage = await raiseTourLab(installationRoot); });
  afterAll(() => stage?.lab.lower());

  it.each(Object.keys(chapters))('is kept for %s', async (chapter) => {
    const answers = await runChapter(stage, installationRoot, chapter);
    expect(Object.keys(answers), 'record the tour again')
      .toEqual(Object.keys(released).filter((step) => step.startsWith(`${chapter}: `)));
    for (const [step, answer] of Object.entries(answers)) {
      expect.soft(outputBreaks(released[step]!, answer), `${step}\n${JSON.stringify(answer)}\n`).toEqual([]);
    }
  });
});
