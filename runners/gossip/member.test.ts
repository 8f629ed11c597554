import { expect, test } from 'vitest';
import { GossipMember } from './member.ts';
import type { GossipCommand } from './member.ts';

test('runners that know only each other\'s numbers meet', () => {
  const [first, second] = [1, 2].map((id) =>
    new GossipMember({ id, life: 1, known: [1, 2], seed: id })) as [GossipMember, GossipMember];
  /** What `to` answers to whatever `from` sends. */
  const pass = (from: readonly GossipCommand[], to: GossipMember): GossipCommand[] =>
    from.flatMap((command) => (command.kind === 'send' ? to.receive(command.message, 0) : []));

  const answer = pass(first.tick(0), second);
  expect(answer).toContainEqual({ kind: 'report', report: { kind: 'up', id: 1 } });
  expect(pass(answer, first)).toContainEqual({ kind: 'report', report: { kind: 'up', id: 2 } });
});
