/**
 * Seeded mistakes that show only where the rules of ownership, a group and time meet: the simulator
 * has to find each, by the promise that it breaks.
 */
import { expect, test } from 'vitest';
import type { LedgerCode } from '../../lab/sim/ledger/member.ts';
import { LedgerRun } from '../../lab/sim/ledger/run.ts';
import type { Mutant } from '../ownership/mutants.ts';
import { mutated } from '../ownership/mutate.ts';

/** Always the same seeds, so that a mistake that is found once is found each time. */
const seedCountMax = 200;
const core = 'runners/ledger/core.ts';
const group = 'runners/ledger/ledger-group.ts';
const tenure = 'runners/ownership/tenure-events.ts';

const mutants: readonly (Mutant & { readonly breaks: RegExp })[] = [
  {
    name: 'a new leader does not count leases as just renewed', file: group, breaks: /P1/,
    find: 'this.state.store(), options.now().steadyMs)', replace: 'this.state.store(), 0)',
  },
  {
    name: 'a renewal is answered and not noted', file: core, breaks: /P1/,
    find: '        pending.settleIntoBase();\n', replace: '',
  },
  {
    name: 'a leader that was replaced renews leases', file: core, breaks: /answered at/,
    find: '        await this.log.confirm();\n', replace: '',
  },
  {
    name: 'a leader answers before a majority has the entry', file: group,
    breaks: /before it was decided/, find: '    await promise;\n', replace: 'promise.catch(() => {});',
  },
  {
    name: 'an image that an aborted move has left starts after a failover', file: tenure,
    breaks: /P3/, find: "origin.kind === 'failover' && entry.owner !== entry.diskHolder",
    replace: 'false',
  },
  {
    name: 'a second VMM starts under one epoch', file: tenure, breaks: /P2/,
    find: 'return entry.startedBy === event.incarnation', replace: 'return true',
  },
  {
    name: 'a VM whose VMM died gets no new epoch', file: tenure, breaks: /does not run/,
    find: "madeBy(record, 'restart', event)", replace: 'true',
  },
];

test.each(mutants)('the simulator finds: $name', async (mutant) => {
  const copy = await mutated(mutant);
  try {
    const code = { ...await copy.load<LedgerCode>(core), ...await copy.load<LedgerCode>(group) };
    for (let seed = 1; seed <= seedCountMax; seed += 1) {
      const { violations } = await new LedgerRun({ seed, steps: 20_000, memberCount: 3, code }).run();
      if (violations.length === 0) continue;
      console.info(`${seed} seeds  ${mutant.name}: ${violations[0]}`);
      expect(violations[0]).toMatch(mutant.breaks);
      return;
    }
    expect.unreachable('the mutant survives');
  } finally {
    await copy.close();
  }
}, 180_000);
