import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { controlSteps } from './control.ts';
import type { Upgrade } from './step.ts';

vi.mock('./clients.ts', () => ({ askTemporal: async () => ({ current: '0.2.0', ramping: '' }) }));

async function plan(disabled: readonly string[], buildId = '0.2.0') {
  const etc = mkdtempSync(join(tmpdir(), 'novacron-upgrade-'));
  onTestFinished(() => rmSync(etc, { recursive: true }));
  writeFileSync(join(etc, 'machine.json'), '{}');
  writeFileSync(join(etc, 'control.json'), JSON.stringify({ buildId }));
  const notes: string[] = [];
  const steps = await controlSteps({
    machine: { founder: {}, layout: { etc } }, note: (line: string) => notes.push(line),
    supervisor: { isDisabled: async (name: string) => disabled.includes(name), pidOf: async () => null },
  } as unknown as Upgrade);
  return { steps: steps.map(({ name }) => name), notes };
}

it('leaves a control worker alone that the operator has disabled or given a build', async () => {
  expect(await plan(['control'])).toEqual({ steps: [], notes: [expect.stringContaining('its unit is disabled')] });
  expect(await plan([], 'own')).toEqual({ steps: [], notes: [expect.stringContaining('sets the buildId own')] });
});

it('upgrades any other, also when a new installation has disabled every unit', async () => {
  for (const disabled of [[], ['control', 'runner']]) {
    expect(await plan(disabled)).toEqual({ steps: ['control', 'workflows'], notes: [] });
  }
});
