/** What the CLI and the client assume about the definitions, the workflows and Temporal's SDK. */
import * as sdk from '@temporalio/client';
import type { Command } from 'commander';
import { expect, it } from 'vitest';
import { isAudited } from '../../cli/offer.ts';
import { describeProgram } from '../../cli/program.ts';
import type { Definition } from '../../client/definition.ts';
import * as definitions from '../../client/operations/index.ts';
import { temporalErrorNames } from '../../client/temporal/errors.ts';
import { readOnlyWorkflows } from '../../contracts/run-end.ts';
import * as workflows from '../../workflows/index.ts';

it.each(temporalErrorNames)('recognises the SDK\'s %s by its name', (name) => {
  expect(new (sdk as any)[name]('a').name).toBe(name);
});

it('names only workflows that exist', () => {
  const started = Object.values<Definition>(definitions).flatMap(({ answer }) => (answer.kind === 'run' ? answer.workflowType : []));
  expect([...started, ...readOnlyWorkflows].filter((type) => !(type in workflows))).toEqual([]);
  expect(started.filter((type) => readOnlyWorkflows.includes(type))).toEqual([]);
});

it('reports the commands that change the cluster, unless the API records them itself', () => {
  const program = describeProgram();
  const audited = (path: string) => isAudited(
    path.split(' ').reduce((group: Command, name) => group.commands.find((one) => one.name() === name)!, program));
  const changing = ['migrate', 'vm reset', 'vm import', 'vm console', 'cert revoke', 'join-token', 'repository add'];
  const others = ['vm history', 'place', 'migration watch', 'cloud standby show', 'token create', 'audit export', 'init'];
  expect([...changing, ...others].filter(audited)).toEqual(changing);
});
