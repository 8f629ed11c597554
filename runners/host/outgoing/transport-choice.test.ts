import { expect, test } from 'vitest';
import { formatTransport } from '../../../contracts/migration/transport.ts';
import { bytes, mib } from '../../../contracts/units.ts';
import { byDefault, fasterTransport, lossyRate, reachingTransport } from './transport-choice.ts';

const quicWon = fasterTransport({ tcp: mib, quic: 2 * mib });
const tcpWon = fasterTransport({ tcp: mib, quic: 1.2 * mib });

test.each([
  ['TCP answers', [true], [], null, byDefault],
  ['only QUIC does', [false, false], [true], null, { name: 'quic', reason: 'tcp-blocked' }],
  ['a cut ends between the probes', [false, true], [true], null, byDefault],
  ['nothing answers', [false], [false], null, null],
  ['QUIC was faster', [], [true], quicWon, quicWon],
  ['QUIC was faster and is blocked now', [true], [false], quicWon, byDefault],
  ['QUIC was hardly faster', [true], [], tcpWon, tcpWon],
])('the transport when %s', async (_, tcp, quic, measured, expected) => {
  const next = (answers: boolean[]) => async () => answers.shift() ?? expect.unreachable();
  const probes = { tcpAnswers: next(tcp), quicAnswers: next(quic) };
  expect(await reachingTransport(probes, measured)).toEqual(expected);
  expect([...tcp, ...quic]).toEqual([]);
});

test('only lasting loss with much still to send is worth a comparison', () => {
  const looks = (losses: number[], bytesLeft = 100 * mib) => losses.map((lostPart, at) =>
    ({ atMs: at * 2_000, bytesOnWire: bytes(at * 2 * mib), lostPart, bytesLeft }));
  expect(lossyRate(looks([0.1, 0.1, 0, 0.1, 0.1]))).toBe(mib);
  expect(lossyRate(looks([0.1, 0.1, 0.1, 0.1]))).toBeNull();
  expect(lossyRate(looks([0.01, 0.01, 0.01, 0.5, 0.5]))).toBeNull();
  expect(lossyRate(looks([0.1, 0.1, 0.1, 0.1, 0.1], 10 * mib))).toBeNull();
});

test('people are told both rates', () => {
  expect(formatTransport(quicWon)).toMatch(/^QUIC \(lossy path: TCP 1\S* MiB\/s, QUIC 2/);
});
