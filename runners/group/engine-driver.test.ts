import { expect, test } from 'vitest';
import type { Command } from './engine-driver.ts';
import { EngineDriver } from './engine-driver.ts';

type Words = Command<string, string, string>;
const persist = (entry: string): Words => ({ kind: 'persist', entry });
const send = (message: string): Words => ({ kind: 'send', to: 1, message });

/** A shell whose disk answers when the test says so. */
function shellOfTest() {
  const writes: (() => void)[] = [];
  const said: string[] = [];
  const turns = new EngineDriver<string, string, string>({
    write: (_changes, whenDurable) => void writes.push(whenDurable),
    send: (to, message) => void said.push(`${message} to ${to}`),
    report: (report) => void said.push(report),
  });
  return { turns, said, endWrite: () => writes.shift()?.() };
}

test('nothing is said before what it rests on is durable', () => {
  const { turns, said, endWrite } = shellOfTest();
  turns.obey([persist('vote 1'), send('vote 1')]);
  turns.obey([persist('vote 2'), { kind: 'report', report: 'executed' }, send('vote 2')]);
  expect(said).toEqual([]);
  endWrite();
  expect(said).toEqual(['vote 1 to 1']);
  endWrite();
  expect(said).toEqual(['vote 1 to 1', 'executed', 'vote 2 to 1']);
});

test('words of a turn without writes wait for writes of the turns before it, and else for nothing', () => {
  const { turns, said, endWrite } = shellOfTest();
  turns.obey([send('a')]);
  expect(said).toEqual(['a to 1']);
  turns.obey([persist('vote'), send('b')]);
  turns.obey([send('c')]);
  expect(said).toEqual(['a to 1']);
  endWrite();
  expect(said).toEqual(['a to 1', 'b to 1', 'c to 1']);
});

test('early words wait for nothing, but the writes of their turn are on their way first', () => {
  const said: string[] = [];
  const turns = new EngineDriver<string, string, string>({
    write: () => void said.push('write'),
    send: (_to, message) => void said.push(message),
    report: (report) => void said.push(report),
  });
  turns.obey([
    { kind: 'send', to: 1, message: 'entries', isEarly: true }, persist('entries'), send('vote')]);
  expect(said).toEqual(['write', 'entries']);
});
