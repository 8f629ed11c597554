/** Sites in one process, one of them with three machines: whichever speaks for it may fall. */
import { generateKeyPairSync } from 'node:crypto';
import { pino } from 'pino';
import { afterEach, expect, test } from 'vitest';
import type { SiteName, SiteVm } from '../../contracts/identity.ts';
import type { SiteVerdict } from '../../contracts/sites/ownership.ts';
import { GroupDisk } from '../../runners/group/group-disk.ts';
import { memoryStorage } from '../../runners/testing/memory-storage.ts';
import { ed25519Signatures } from '../../runners/group/pbft/ed25519-signatures.ts';
import { encodeMessage } from '../../runners/group/pbft/message-schema.ts';
import { ballotText } from '../../runners/group/pbft/messages.ts';
import { provesOutcome } from '../../runners/group/pbft/outcomes.ts';
import { RaftLoop } from '../../runners/group/raft/loop.ts';
import { SiteLog } from '../../runners/site/site-log.ts';
import { SiteReplica } from '../../runners/site/replica.ts';

const sites = ['a', 'b', 'c', 'd'] as SiteName[];
const keys = sites.map(() => generateKeyPairSync('ed25519'));
const signaturesOf = (self: number) => ed25519Signatures({
  group: 'sites', members: keys.map(({ publicKey }) => publicKey), privateKey: keys[self]!.privateKey,
});

interface Machine {
  readonly site: number;
  readonly id: number;
  readonly loop: RaftLoop;
  voice: SiteReplica | null;
}

let machines: Machine[] = [];
const warnings: string[] = [];
const logger = pino({ level: 'warn' }, { write: (line: string) => void warnings.push(line) });
const onBroken = (error: Error): void => { throw error; };

async function start(site: number, id: number, founders: readonly number[]): Promise<void> {
  const disk = await GroupDisk.open({ storage: memoryStorage(), logger, onBroken });
  const loop = new RaftLoop({
    disk, onBroken,
    links: { send: (to, frame) => void setImmediate(() => machines.find((one) =>
      one.site === site && one.id === to && machines.includes(machine))?.loop.receive(frame)) },
  });
  const machine: Machine = { site, id, loop, voice: null };
  machines.push(machine);
  new SiteLog({
    loop, place: { id, group: site + 1, founders },
    onLead: (promises) => {
      machine.voice = new SiteReplica({
        self: site, sites, signatures: signaturesOf(site), promises, logger, onBroken,
        send: (to, frame) => void setImmediate(() => voiceOf(to)?.receive(frame, site)),
      });
    },
    onFollow: () => {
      machine.voice?.close();
      machine.voice = null;
    },
  });
}

const speakerOf = (site: number) => machines.find((one) => one.site === site && one.voice !== null);
const voiceOf = (site: number) => speakerOf(site)?.voice ?? null;

function fall(machine: Machine): void {
  machines = machines.filter((one) => one !== machine);
  machine.loop.close();
  machine.voice?.close();
}

afterEach(() => {
  for (const machine of [...machines]) fall(machine);
});

test('a site hears from another one what that one says itself, and nothing that it repeats', async () => {
  const frames: Buffer[] = [];
  const voiceAt = (self: number): SiteReplica => new SiteReplica({
    self, sites, signatures: signaturesOf(self), logger, onBroken,
    promises: { entries: [], write: (_changes, whenDurable) => queueMicrotask(whenDurable) },
    send: (to, frame) => void (to === 0 && frames.push(frame)),
  });
  const [hearing, speaking] = [voiceAt(0), voiceAt(1)];
  try {
    await expect.poll(() => frames.length).toBeGreaterThan(0);
    expect(() => hearing.receive(frames[0]!, 1)).not.toThrow();
    expect(() => hearing.receive(frames[0]!, 2)).toThrow('it speaks for b');
  } finally {
    hearing.close();
    speaking.close();
  }
});

test('who signs two answers is known for a liar at every site, and four keep their votes', async () => {
  const voices: SiteReplica[] = [];
  for (const self of [0, 1, 2]) {
    voices.push(new SiteReplica({
      self, sites, signatures: signaturesOf(self), logger, onBroken,
      promises: { entries: [], write: (_changes, whenDurable) => queueMicrotask(whenDurable) },
      send: (to, frame) => void setImmediate(() => voices[to]?.receive(frame, self)),
    }));
  }
  try {
    const { sign } = signaturesOf(3);
    for (const digest of ['a', 'b'].map((digit) => digit.repeat(64))) {
      const ballot = { phase: 'commit', view: 0, sequence: 1, digest } as const;
      const signature = sign(ballotText(ballot));
      voices[0]!.receive(encodeMessage({ kind: 'vote', ...ballot, member: 3, signature }), 3);
    }
    const seen = (): unknown => voices.map((voice) =>
      voice.look().members.map(({ isLiar, hasVote }) => isLiar && hasVote));
    await expect.poll(seen).toEqual(Array(3).fill([false, false, false, true]));
    expect(warnings.filter((line) => line.includes('is proven to lie'))).toHaveLength(1);
  } finally {
    for (const voice of voices) voice.close();
    warnings.length = 0;
  }
});

test('a site that has missed what came of its request hears it again', async () => {
  const voices: SiteReplica[] = [];
  const missed = new Set<number>();
  for (const self of [0, 1, 2]) {
    voices.push(new SiteReplica({
      self, sites, signatures: signaturesOf(self), logger, onBroken,
      promises: { entries: [], write: (_changes, whenDurable) => queueMicrotask(whenDurable) },
      send: (to, frame) => {
        const isLost = frame.includes('"kind":"outcome"') && !missed.has(self);
        if (isLost) missed.add(self);
        else setImmediate(() => voices[to]?.receive(frame, self));
      },
    }));
  }
  try {
    // After ten seconds it would say that it does not know.
    const outcome = await voices[1]!.ask({ kind: 'create', vm: 'b/web' as SiteVm, epoch: 0 });
    expect(JSON.parse(outcome.result)).toMatchObject({ accepted: true });
    expect([...missed].sort()).toEqual([0, 2]);
  } finally {
    for (const voice of voices) voice.close();
  }
});

test('a site goes on with its promises when the machine that spoke for it falls', { timeout: 60_000 }, async () => {
  for (const id of [1, 2, 3]) await start(0, id, [1, 2, 3]);
  for (const site of [1, 2, 3]) await start(site, 1, [1]);
  await expect.poll(() => sites.every((_, site) => voiceOf(site) !== null), { timeout: 20_000 }).toBe(true);
  const answered: SiteVm[] = [];
  let isOver = false;
  const work = (async () => {
    for (let number = 1; !isOver; number += 1) {
      const vm = `a/vm-${number}` as SiteVm;
      const outcome = await voiceOf(0)?.ask({ kind: 'create', vm, epoch: 0 }).catch(() => null) ?? null;
      if (outcome === null) await new Promise((resolve) => setTimeout(resolve, 20));
      else if ((JSON.parse(outcome.result) as SiteVerdict).accepted) answered.push(vm);
    }
  })();
  for (const fallen of [false, true]) {
    const before = answered.length;
    await expect.poll(() => answered.length, { timeout: 20_000 }).toBeGreaterThan(before + 20);
    if (!fallen) fall(speakerOf(0)!);
  }
  isOver = true;
  await work;
  for (const vm of answered) {
    const outcome = await voiceOf(1)!.ask({ kind: 'read', vm });
    expect(JSON.parse(outcome.result)).toMatchObject({ entry: { vm, owner: 'a', epoch: 1 } });
    expect(provesOutcome(outcome, { memberCount: 4, signatures: signaturesOf(3) })).toBe(true);
  }
  // Nobody has seen the site contradict itself.
  expect(warnings).toEqual([]);
});
