/** The tutorial's commands as they are written, on two Debian machines without NovaCron. */
import { expect, it, onTestFinished } from 'vitest';
import { FastTier } from '../../lab/machines/fast-tier.ts';
import { tutorialCommands } from '../../lab/scenarios/machines/manual.ts';
import { bringDeb, bringFiles, readersMachines, Terminal } from '../../lab/scenarios/machines/reader.ts';
import { describeWith, missingForLab } from '../support/lab-needs.ts';
import { testMsMax } from '../support/machines-demo.ts';

/** Leaves out what differs between runs: numbers, ids, units and the token. */
const wordsOf = (text: string): string[] =>
  text.replaceAll(/\S*\d\S*|TOKEN/g, '').match(/[a-z]{4,}/gi) ?? [];

describeWith('the tutorial', missingForLab(), () => {
  it('leads to a passed drill, and its commands print what it shows', async () => {
    const tier = await FastTier.raise(readersMachines);
    onTestFinished(() => tier.lower(), testMsMax);
    await bringDeb(tier, console.log);
    await bringFiles(tier, 'small', console.log);
    const terminal = new Terminal(tier, console.log);
    for (const command of tutorialCommands()) {
      const printed = await terminal.type([command]);
      console.log(printed);
      expect.soft(wordsOf(command.shown).filter((word) => !printed.includes(word)), command.text).toEqual([]);
    }
    expect(await tier.machine(1).run('novacron drill list')).toMatch(/\bpassed\b/i);
  }, testMsMax);
});
