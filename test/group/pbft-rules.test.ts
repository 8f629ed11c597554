/**
 * The rules that faults of other PBFT implementations have taught, each under the name of its
 * fault. (docs/design/consensus.md; the simulator tries all of them together.)
 */
import { generateKeyPairSync } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { cheapSignatures } from '../../lab/sim/cheap-signatures.ts';
import { isViewChange, proves } from '../../runners/group/pbft/certificates.ts';
import { ed25519Signatures } from '../../runners/group/pbft/ed25519-signatures.ts';
import type {
  Ballot, PbftMessage, PrePrepare, Proof, Request, Signatures, ViewChange, Vote,
} from '../../runners/group/pbft/messages.ts';
import {
  ballotText, checkpointText, requestDigest, requestText, viewChangeText,
} from '../../runners/group/pbft/messages.ts';
import { planNewView } from '../../runners/group/pbft/new-view.ts';
import type { Letter } from '../support/pbft-group.ts';
import { agreed, PbftGroup } from '../support/pbft-group.ts';

const keys = Array.from({ length: 4 }, () => generateKeyPairSync('ed25519'));
const ed25519 = (self: number): Signatures => ed25519Signatures({
  group: 'sites', members: keys.map(({ publicKey }) => publicKey), privateKey: keys[self]!.privateKey,
});
const isBetween = (one: number) => ({ from, to }: Letter): boolean => from === one || to === one;

// Ed25519 on a busy machine takes its time; nothing here is about time.
describe.each([
  ['Ed25519', ed25519], ['cheap', cheapSignatures],
])('%s', { timeout: 120_000 }, (_name, signaturesOf) => {
  const group = { memberCount: 4, signatures: signaturesOf(0) };
  const requestOf = (client: number, number: number): Request => {
    const unsigned = { client, number, operation: `${client}:${number}` };
    return { ...unsigned, signature: signaturesOf(client).sign(requestText(unsigned)) };
  };
  const vote = (member: number, ballot: Ballot): Vote => ({
    kind: 'vote', ...ballot, member, signature: signaturesOf(member).sign(ballotText(ballot)) });
  const proofOf = (
    phase: Ballot['phase'], { view, sequence, request }: {
      readonly view: number; readonly sequence: number; readonly request: Request | null;
    }, members = [0, 1, 2],
  ): Proof => {
    const ballot = { phase, view, sequence, digest: requestDigest(request, group.signatures) };
    return { certificate: { ...ballot, signatures: members.map((one) => vote(one, ballot)) }, request };
  };
  const viewChangeOf = (
    member: number, { view = 5, stable = 0, prepared = [] }: {
      readonly view?: number; readonly stable?: number; readonly prepared?: readonly Proof[];
    },
  ): ViewChange => {
    const of = { sequence: stable, digest: `state ${stable}` };
    const signatures = [0, 1, 2].map((one) => ({
      member: one, signature: signaturesOf(one).sign(checkpointText(of)) }));
    const claim = { view, stable: { ...of, signatures }, prepared };
    const signature = signaturesOf(member).sign(viewChangeText(claim));
    return { kind: 'view-change', ...claim, member, signature };
  };
  const proposalOf = (request: Request, sequence = 1): PrePrepare => {
    const digest = requestDigest(request, group.signatures);
    const { signature } = vote(0, { phase: 'prepare', view: 0, sequence, digest });
    return { kind: 'pre-prepare', view: 0, sequence, request, signature };
  };

  test('1, forged votes: what a member has not signed does not count', () => {
    const spoilt = new PbftGroup(signaturesOf);
    spoilt.submit(1, 1);
    spoilt.settle(({ from, to, message }) => {
      if (from < 2 || !('signature' in message)) return false;
      spoilt.give(to, { ...message, signature: signaturesOf(from).sign('another text') });
      return true;
    });
    expect(spoilt.executedBy(0)).toEqual([]);
    const sound = new PbftGroup(signaturesOf);
    sound.submit(1, 1);
    sound.settle();
    for (const member of [0, 1, 2, 3]) expect(sound.executedBy(member)).toEqual(['1:1']);
  });

  test('2, an invalid proof in a VIEW-CHANGE: it spoils that message, and hides no valid proof', () => {
    const valid = proofOf('prepare', { view: 2, sequence: 1, request: requestOf(1, 1) });
    const forged = proofOf('prepare', { view: 4, sequence: 1, request: requestOf(3, 1) }, [3, 3, 3]);
    expect(isViewChange(viewChangeOf(1, { prepared: [valid] }), 8, group)).toBe(true);
    expect(isViewChange(viewChangeOf(3, { prepared: [forged] }), 8, group)).toBe(false);
    // Whoever passes a true one on can't leave out or spoil what it proves.
    const honest = viewChangeOf(1, { prepared: [valid] });
    const unsigned = { ...valid, certificate: { ...valid.certificate, signatures: [] } };
    expect(isViewChange({ ...honest, prepared: [] }, 8, group)).toBe(false);
    expect(isViewChange({ ...honest, prepared: [unsigned] }, 8, group)).toBe(false);
  });

  test('3, the low watermark of one message: a new view begins at the highest of all', () => {
    const changes = [0, 8, 4].map((stable, member) => viewChangeOf(member, { stable }));
    expect(planNewView(changes).stable.sequence).toBe(8);
    expect(planNewView(changes.toReversed()).stable.sequence).toBe(8);
  });

  test('4, lost certificates and gaps: the highest view wins, and null requests fill what is free', () => {
    const [old, fresh, last] = [requestOf(0, 1), requestOf(1, 1), requestOf(2, 1)];
    const changes = [
      viewChangeOf(0, { prepared: [proofOf('prepare', { view: 3, sequence: 1, request: fresh })] }),
      viewChangeOf(1, { prepared: [proofOf('prepare', { view: 1, sequence: 1, request: old })] }),
      viewChangeOf(2, { prepared: [proofOf('prepare', { view: 2, sequence: 3, request: last })] }),
    ];
    expect(planNewView(changes).requests).toEqual([fresh, null, last]);
  });

  test('5, a vote forgotten in a crash: a member does not vote for another proposal afterwards', () => {
    const members = new PbftGroup(signaturesOf);
    expect(members.give(1, proposalOf(requestOf(2, 1)))).not.toEqual([]);
    members.restart(1);
    const votesBefore = members.letters.length;
    members.give(1, proposalOf(requestOf(3, 1)));
    expect(members.letters).toHaveLength(votesBefore);
    expect(members.reportsOf('contradiction')).toHaveLength(1);
  });

  test('6, time-outs one after the other: f+1 members that leave take the others along', () => {
    const members = new PbftGroup(signaturesOf);
    members.give(2, viewChangeOf(0, { view: 3 }));
    expect(members.members[2]!.view).toBe(0);
    members.give(2, viewChangeOf(1, { view: 4 }));
    expect(members.members[2]!.view).toBe(3);
  });

  test('6, views that end too soon: patience doubles while nothing is executed', () => {
    const members = new PbftGroup(signaturesOf);
    members.submit(1, 1);
    const leftAtMs: number[] = [];
    // Requests arrive and views change, but nobody is heard who proposes or opens a view.
    const isProposal = ({ message: { kind } }: Letter): boolean =>
      kind === 'pre-prepare' || kind === 'new-view';
    while (leftAtMs.length < 4 && members.nowMs < 60_000) {
      const before = members.members[1]!.view;
      members.wait(100, isProposal);
      if (members.members[1]!.view > before) leftAtMs.push(members.nowMs);
    }
    const spans = leftAtMs.slice(1).map((atMs, index) => atMs - leftAtMs[index]!);
    expect(spans).toHaveLength(3);
    expect(spans[1]! / spans[0]!).toBeCloseTo(2, 0);
    expect(spans[2]! / spans[1]!).toBeCloseTo(2, 0);
  });

  test('7, a vote for an unknown request: nothing comes of votes until the request is there', () => {
    const members = new PbftGroup(signaturesOf);
    const request = requestOf(2, 1);
    const digest = requestDigest(request, group.signatures);
    for (const phase of ['prepare', 'commit'] as const) {
      for (const member of [0, 2, 3]) {
        expect(members.give(1, vote(member, { phase, view: 0, sequence: 1, digest }))).toEqual([]);
      }
    }
    members.give(1, proposalOf(request));
    expect(members.executedBy(1)).toEqual(['2:1']);
  });

  test('8, a read from a member that lags: reads are ordered, so that it has no answer alone', () => {
    const members = new PbftGroup(signaturesOf);
    members.submit(1, 1, 'write');
    members.settle(isBetween(3));
    members.submit(3, 1, 'read');
    members.settle(isBetween(3));
    expect(members.executedBy(3)).toEqual([]);
    members.wait(3_000);
    expect(members.executedBy(3)).toEqual(['write', 'read']);
  });

  test('10, certificates that need a member to be believed: an outsider accepts them, and no others', () => {
    const members = new PbftGroup(signaturesOf);
    members.submit(1, 1);
    members.settle();
    const { certificate, request } = members.reportsOf('executed')[0]!;
    expect(proves({ certificate, request }, group)).toBe(true);
    expect(proves({ certificate, request: requestOf(1, 2) }, group)).toBe(false);
    expect(proves({ certificate: { ...certificate, sequence: 2 }, request }, group)).toBe(false);
    const few = certificate.signatures.slice(1);
    expect(proves({ certificate: { ...certificate, signatures: few }, request }, group)).toBe(false);
    const twice = [...few, few[0]!];
    expect(proves({ certificate: { ...certificate, signatures: twice }, request }, group)).toBe(false);
  });

  test('11, a slow member accused: only two votes that contradict each other are held against one', () => {
    const members = new PbftGroup(signaturesOf);
    members.submit(1, 1);
    members.settle(isBetween(3));
    members.wait(5_000, isBetween(3));
    expect(members.executedBy(0)).toEqual(['1:1']);
    expect(members.reportsOf('contradiction')).toEqual([]);
    const [one, other] = ['a', 'b'].map((digest) =>
      vote(3, { phase: 'commit', view: 0, sequence: 2, digest }));
    members.give(0, one!);
    members.give(0, one!);
    expect(members.reportsOf('contradiction')).toEqual([]);
    members.give(0, other!);
    expect(members.reportsOf('contradiction')).toEqual([{ kind: 'contradiction', votes: [one, other] }]);
  });
});

test('9, two lists of voters at a time: a change is ordered, and counts from one checkpoint on for all', () => {
  const members = new PbftGroup(cheapSignatures, 1);
  members.submit(1, 1, agreed({ remove: 3, add: 4 }));
  // Requests go on meanwhile, and member 2 hears of nothing.
  for (let number = 2; number <= 14; number += 1) {
    members.submit(1, number);
    members.wait(200, isBetween(2));
  }
  members.wait(3_000);
  const { eras } = members.members[0]!.group;
  expect(eras).toMatchObject([{ after: 0, voters: [0, 1, 2, 3] }, { voters: [0, 1, 2, 4] }]);
  const after = eras![1]!.after;
  expect([after % 4, after > 1]).toEqual([0, true]);
  const executed = members.reportsOf('executed');
  expect(new Set(executed.map(({ sequence }) => sequence > after))).toEqual(new Set([false, true]));
  for (const { sequence, certificate } of executed) {
    const outside = sequence > after ? 3 : 4;
    expect(certificate.signatures.map(({ member }) => member)).not.toContain(outside);
  }
  for (const member of members.members) expect(member.group.eras).toEqual(eras);
});

test('a stable checkpoint that is known is not forgotten with an older state and a crash', () => {
  const members = new PbftGroup(cheapSignatures);
  const states: PbftMessage[] = [];
  for (let number = 1; number <= 14; number += 1) {
    members.submit(1, number);
    // Member 3 hears of nothing but checkpoints.
    members.settle(({ to, message }) => to === 3 && message.kind !== 'checkpoint');
    if (number === 5) {
      members.wait(1_000, ({ to, message }) => {
        if (message.kind === 'state') states.push(message);
        return to === 3;
      });
    }
  }
  members.give(3, states[0]!);
  expect(members.members[3]!.executed).toBe(4);
  members.restart(3);
  const said = members.members[3]!.tick(members.nowMs + 1_000);
  expect(said).toContainEqual(expect.objectContaining({
    message: expect.objectContaining({ kind: 'status', executed: 4, stable: 12 }) }));
});

test('a member that lags too far loads a proven state, and one that fell goes on with its own', () => {
  const members = new PbftGroup(cheapSignatures);
  for (let number = 1; number <= 14; number += 1) {
    members.submit(1, number);
    members.settle(isBetween(3));
  }
  expect(members.members[3]!.executed).toBe(0);
  members.wait(2_000);
  expect(members.reportsOf('state-loaded').length).toBeGreaterThan(0);
  members.submit(1, 15);
  members.settle();
  for (const member of [0, 1, 2, 3]) {
    members.restart(member);
    expect(members.members[member]!.executed).toBe(15);
    expect(members.members[member]!.lastNumberOf(1)).toBe(15);
  }
});
