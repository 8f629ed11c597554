/** docs/reference/operations.md, from the definitions. */
import { commandPathOf, type Definition } from '../../client/definition.ts';
import * as definitions from '../../client/operations/index.ts';

const preface = `# Operations

Each operation has one name in the [client](../guides/client.md) (\`operations.NAME\`), in the
[API](../guides/api.md), in the SDKs and in [policies](../operations/access.md). Its fields are
named like the flags of its [command](cli.md), so \`--downtime-budget\` is \`downtimeBudget\`.
Required fields are bold. The API takes \`request\` from the header \`Idempotency-Key\`, and
\`/openapi.json\` has the JSON types.

An operation with a [workflow](workflows.md) returns as soon as that has started. A right with "in
project" can also come from a role in the project. The audit log records every operation that
changes something.

| Operation | Command | Route | Fields | Right | Changes | Workflow |
|---|---|---|---|---|---|---|
`;

function rowOf(id: string, definition: Definition): string {
  const { command, route, fields, access, inProjects, changes, answer } = definition;
  const path = command && commandPathOf(command);
  const cells = [
    `\`${id}\``, path ? `[${path}](cli.md#novacron-${path.replaceAll(' ', '-')})` : '',
    `\`${route}\``,
    Object.entries(fields)
      .map(([key, { presence }]) => (presence === 'required' ? `**${key}**` : key)).join(', '),
    inProjects ? `${access} in project` : access, changes ? 'yes' : 'no',
    answer.kind === 'run' ? `\`${answer.workflowType}\`` : '',
  ];
  return `| ${cells.join(' | ')} |\n`;
}

const pathOf = ({ route }: Definition): string => route.split(' ')[1]!;

export const operationsPage = (): string => preface + Object.entries<Definition>(definitions)
  .toSorted(([, a], [, b]) => pathOf(a).localeCompare(pathOf(b), 'en'))
  .map(([id, definition]) => rowOf(id, definition)).join('');
