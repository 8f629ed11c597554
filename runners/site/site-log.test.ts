import { expect, test } from 'vitest';
import type { DurableEntry } from '../group/pbft/state.ts';
import type { RunningMember, RunningMemberOptions } from '../group/raft/loop.ts';
import type { RaftMember, RaftReport } from '../group/raft/member.ts';
import { SiteLog } from './site-log.ts';
import type { SitePromises } from './site-log.ts';

/** A machine whose Raft group is played by the test: it says what is decided, and when. */
class Machine {
  readonly proposed: Buffer[] = [];
  promises: SitePromises | null = null;
  private tell: (report: RaftReport) => void = () => {};
  private index = 0;

  constructor() {
    const propose = (number: number, record: Buffer) => {
      this.proposed.push(record);
      this.tell({ kind: 'accepted', number, index: this.index + 1, term: this.term });
      return [];
    };
    new SiteLog({
      place: { id: 1, group: 1, founders: [1] },
      loop: {
        join: ({ onReport }: RunningMemberOptions): RunningMember => {
          this.tell = onReport;
          return {
            base: { index: 0, state: Buffer.alloc(0) }, progress: () => [],
            give: (event) => void event({ propose } as unknown as RaftMember),
          };
        },
      },
      onLead: (promises) => { this.promises = promises; },
      onFollow: () => { this.promises = null; },
    });
  }

  private term = 0;

  role(term: number, isSettled: boolean): void {
    this.term = term;
    this.tell({ kind: 'role', term, leader: isSettled ? 1 : 2, isSettled });
  }

  decide(data: Buffer, term = this.term): void {
    this.index += 1;
    this.tell({ kind: 'applied', index: this.index, term, data });
  }
}

const entry = (view: number) => ({ kind: 'entered', newView: { view } }) as unknown as DurableEntry;
const persist = (view: number) => ({ kind: 'persist', entry: entry(view) }) as const;
const soon = () => new Promise((resolve) => setImmediate(resolve));

test('a promise counts when the log of the site has it, and whoever leads next keeps it', async () => {
  const [first, second] = [new Machine(), new Machine()];
  first.role(1, true);
  const durable: number[] = [];
  first.promises?.write([persist(1)], () => durable.push(1));
  await soon();
  // Both come while the first is on its way, and go together.
  first.promises?.write([persist(2)], () => durable.push(2));
  first.promises?.write([{ kind: 'compact', entries: [entry(3)] }], () => durable.push(3));
  await soon();
  expect([first.proposed.length, durable]).toEqual([1, []]);
  for (const place of [0, 1]) {
    for (const machine of [first, second]) machine.decide(first.proposed[place]!, 1);
    await soon();
  }
  expect(durable).toEqual([1, 2, 3]);
  first.role(2, false);
  expect(first.promises).toBeNull();
  second.role(2, true);
  expect(second.promises?.entries).toEqual([entry(3)]);
});

test('what a machine writes in a later term than it knows of is taken by none, itself included', async () => {
  const machine = new Machine();
  machine.role(1, true);
  let isTold = false;
  machine.promises?.write([persist(1)], () => { isTold = true; });
  await soon();
  machine.decide(machine.proposed[0]!, 3);
  await soon();
  expect(isTold).toBe(false);
  machine.role(3, true);
  expect(machine.promises?.entries).toEqual([]);
});
