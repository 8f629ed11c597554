/** `novacron task …`: the long operations that are running. */
import type { Command } from 'commander';
import { cancelCreation, listOperations } from '../../../client/operations/tasks.ts';
import type { Context } from '../../context.ts';
import { done, table } from '../../output.ts';
import { timeText } from './time-text.ts';

export function addTaskCommands(program: Command, { offer }: Context): void {
  program.command('task').description('list what is running, and cancel the creation of a VM');
  offer(listOperations, ({ running, isComplete }) => done({ running, isComplete },
    ...(running.length === 0 && isComplete ? ['nothing is running'] : table(
      ['TASK', 'VM', 'STARTED', 'BY', 'OPERATION'],
      running.map(({ kind, vm = '-', startedAtMs, actor = '-', id }) =>
        [kind, vm, timeText(startedAtMs), actor, id]))),
    ...(isComplete ? [] : ['older tasks may be running too'])));
  offer(cancelCreation, ({ changed }, { operation }) => done({ operation, changed },
    changed ? 'the task is being cancelled' : 'the task has ended already'));
}
