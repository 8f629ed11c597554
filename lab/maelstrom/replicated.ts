/**
 * The workloads in which every node answers from what it knows: each has a replica of a CRDT, and
 * tells its neighbours what is new to it.
 */
import { randomInt } from 'node:crypto';
import { z } from 'zod';
import type { Replica } from '../../runners/gossip/crdt/anti-entropy.ts';
import { AntiEntropy, syncMessageOf } from '../../runners/gossip/crdt/anti-entropy.ts';
import { GSet, gSetDelta } from './g-set.ts';
import type { Place, Workload } from './node.ts';
import { PNCounter, pnCounterDelta } from './pn-counter.ts';

/** A message crosses several hops in a part of a second, and many share one line. */
const beatEveryMs = 50;

const topologyForm = z.object({ topology: z.record(z.string(), z.array(z.string())) });

/** Keeps a replica equal to those of the neighbours; `note` takes what was changed here. */
function replicate<Delta, State extends Replica<Delta>>(
  { place, create, delta, acts }: {
    readonly place: Place; readonly create: () => State; readonly delta: z.ZodType<Delta>;
    readonly acts: (state: State, note: (change: Delta | null) => object) => Workload['acts'];
  },
): Workload {
  const sync = new AntiEntropy<Delta, State>({ create, log: randomInt(2 ** 48 - 1) });
  const messageForm = syncMessageOf(delta);
  let neighbours = place.nodes.filter((node) => node !== place.self);
  setInterval(() => {
    const message = sync.beat();
    if (message === null) return;
    for (const neighbour of neighbours) place.tell(neighbour, message);
  }, beatEveryMs);
  const note = (change: Delta | null): object => {
    sync.note(change);
    return {};
  };
  return {
    acts: {
      topology: (request) => {
        neighbours = topologyForm.parse(request).topology[place.self] ?? [];
        return {};
      },
      ...acts(sync.state, note),
    },
    hear: (from, word) => {
      const answer = sync.receive(from, messageForm.parse(word));
      if (answer !== null) place.tell(from, answer);
    },
  };
}

const deltaForm = z.object({ delta: z.int() });

export const pnCounter = (place: Place): Workload => replicate({
  place, create: () => new PNCounter(), delta: pnCounterDelta,
  acts: (counter, note) => ({
    add: (request) => note(counter.add(place.self, deltaForm.parse(request).delta)),
    read: () => ({ value: counter.value }),
  }),
});

/** Elements are any JSON; the set holds them as text. */
const setOf = (
  { place, add, element, elements }: {
    readonly place: Place; readonly add: string;
    /** Fields of the requests and answers: they are all that tells the two workloads apart. */
    readonly element: string; readonly elements: string;
  },
): Workload => replicate({
  place, create: () => new GSet(), delta: gSetDelta,
  acts: (set, note) => ({
    [add]: (request) => note(set.add(JSON.stringify(request[element]))),
    read: () => ({ [elements]: set.elements.map((text) => JSON.parse(text) as unknown) }),
  }),
});

export const gSet = (place: Place): Workload =>
  setOf({ place, add: 'add', element: 'element', elements: 'value' });

export const broadcast = (place: Place): Workload =>
  setOf({ place, add: 'broadcast', element: 'message', elements: 'messages' });
