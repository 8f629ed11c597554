/** PBFT messages as bytes: what honest members say comes through, whatever else comes harms nobody. */
import { generateKeyPairSync } from 'node:crypto';
import { expect, test } from 'vitest';
import { FrameError } from '../../lib/rpc/frames.ts';
import { ed25519Signatures } from '../../runners/group/pbft/ed25519-signatures.ts';
import { encodeMessage, messageReader } from '../../runners/group/pbft/message-schema.ts';
import type { GroupMessage } from '../../runners/group/pbft/message-schema.ts';
import type { PbftMessage } from '../../runners/group/pbft/messages.ts';
import { Random } from '../../lab/sim/random.ts';
import { PbftGroup } from '../support/pbft-group.ts';

const keys = Array.from({ length: 4 }, () => generateKeyPairSync('ed25519'));
const signaturesOf = (self: number) => ed25519Signatures({
  group: 'sites', members: keys.map(({ publicKey }) => publicKey), privateKey: keys[self]!.privateKey,
});
const read = messageReader({ memberCount: 4, windowSize: 8 });
const readOrNull = (frame: Buffer): GroupMessage | null => {
  try {
    return read(frame);
  } catch (error) {
    expect(error).toBeInstanceOf(FrameError);
    return null;
  }
};

/** A group that has been through a new view, a member that lagged, and one that lagged far. */
function busyGroup(): PbftGroup {
  const group = new PbftGroup(signaturesOf);
  group.submit(1, 1);
  group.settle(({ from, to }) => from === 0 || to === 0);
  group.wait(2_500, ({ from, to }) => from === 0 || to === 0);
  for (let number = 2; number < 16; number += 1) {
    group.submit(1, number);
    group.settle(({ from, to }) => from === 3 || to === 3);
  }
  group.wait(2_000);
  return group;
}

test('all that honest members say is read as it was said', { timeout: 60_000 }, () => {
  const { letters } = busyGroup();
  expect([...new Set(letters.map(({ message }) => message.kind))].toSorted()).toEqual([
    'checkpoint', 'decided', 'new-view', 'pre-prepare', 'request', 'state', 'status', 'view-change', 'vote',
  ]);
  for (const { message } of letters) expect(read(encodeMessage(message))).toEqual(message);
});

/** One byte or one value is another one; sometimes the end is missing. */
function spoil(frame: Buffer, random: Random): Buffer {
  const spoilt = Buffer.from(frame);
  if (random.below(2) === 0) {
    spoilt[random.below(spoilt.length)] = random.below(256);
    return random.below(4) === 0 ? spoilt.subarray(0, random.below(spoilt.length)) : spoilt;
  }
  const junk = [null, -1, 0, 3, 4, 1e300, 0.5, '', 'x', [], {}, true, 2 ** 53, '\u{1f600}'];
  const texts = spoilt.toString('utf8', 1).split(/(?<=[:,[])(?=["\d[{tfn])/);
  texts[1 + random.below(texts.length - 1)] = `${JSON.stringify(random.pick(junk))},`;
  const joined = texts.join('');
  return Buffer.concat([spoilt.subarray(0, 1), Buffer.from(joined.replace(/,(?=[\]}])/g, ''))]);
}

const seed = Number(process.env['NOVACRON_SEED'] ?? Date.now() % 1_000_000);
test(`spoilt messages and noise are refused, and a group goes on (NOVACRON_SEED=${seed})`, { timeout: 60_000 }, () => {
  const random = new Random(seed);
  const group = busyGroup();
  const said = [...group.letters];
  let passed = 0;
  for (let round = 0; round < 4_000; round += 1) {
    const { to, message } = random.pick(said);
    const noise = Buffer.from(Array.from({ length: random.below(200) }, () => random.below(256)));
    const frame = random.below(20) === 0 ? noise : spoil(encodeMessage(message), random);
    const spoilt = readOrNull(frame);
    // For the engine; what else there is goes elsewhere.
    if (spoilt === null || ['outcome', 'lapse', 'shown'].includes(spoilt.kind)) continue;
    passed += 1;
    group.give(to, spoilt as PbftMessage);
  }
  // Some have the right shape: the engine itself had to refuse them.
  expect(passed).toBeGreaterThan(100);
  group.settle();
  group.submit(2, 1, 'afterwards');
  group.settle();
  group.wait(1_000);
  const [first, ...others] = [0, 1, 2, 3].map((member) => group.executedBy(member).at(-1));
  expect([first, ...others]).toEqual(Array(4).fill('afterwards'));
});

test.each([
  ['nothing', ''], ['another version', '\u0001{}'], ['no JSON', '\u0002{'], ['no object', '\u0002null'],
  ['no kind', '\u0002{}'], ['a kind of every object', '\u0002{"kind":"toString"}'],
  ['a deep one', `\u0002${'['.repeat(1_000_000)}`],
  ['a million wrong items', `\u0002{"kind":"new-view","viewChanges":[${'1,'.repeat(1_000_000)}1]}`],
  ['a field more', '\u0002{"kind":"request","request":null,"__proto__":{}}'],
])('%s is refused in a few words', (_name, text) => {
  expect(() => read(Buffer.from(text))).toThrow(FrameError);
});
