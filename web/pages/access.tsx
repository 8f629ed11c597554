/** API tokens, and the sessions of browsers and of the CLI. */
import { endedMs, slowMs } from '../api.ts';
import { labelText, timeText } from '../format.ts';
import { useRead } from '../operations.ts';
import { Card, Heading, Loaded, Table } from '../parts/layout.tsx';
import { OperationAction } from '../parts/operation-form.tsx';

const Secret = ({ secret }: { secret: string }) => (
  <>
    <p>Copy the token now. It is not shown again.</p>
    <input readOnly aria-label="Token" value={secret} ref={(field) => field?.select()} />
  </>
);

function CreateToken() {
  const of = useRead('listProjects', {}, endedMs).data?.map(({ name }) => name) ?? [];
  return (
    <OperationAction id="createToken" label="Create token" kind="primary" title="Create a token"
      result={({ secret }) => <Secret secret={secret} />} ask={{
        name: 'Name', role: 'Role', project: { label: 'Project', of, blank: 'The whole cluster' },
        valid: 'Valid for',
      }} />
  );
}

export const AccessPage = () => (
  <>
    <Heading title="Access"><CreateToken /></Heading>
    <Card title="Tokens">
      <Loaded from={useRead('listTokens', {}, endedMs)}>
        {(rows) => (
          <Table rows={rows} empty="No token yet." columns={{
            'Token': ({ name }) => name,
            'Role': ({ role, project }) => `${labelText(role)} of ${project ?? 'the cluster'}`,
            'Created by': ({ createdBy }) => createdBy,
            'Expires': ({ expiresAtMs }) => timeText(expiresAtMs),
            '': ({ name }) => (
              <OperationAction key={name} id="revokeToken" label="Revoke" kind="danger"
                title={`Revoke ${name}`} given={{ name }}>
                <p>Its sessions end too.</p>
              </OperationAction>
            ),
          }} />
        )}
      </Loaded>
    </Card>
    <Card title="Sessions">
      <Loaded from={useRead('listSessions', {}, slowMs)}>
        {(rows) => (
          <Table rows={rows} columns={{
            User: ({ user }) => user,
            Kind: ({ kind }) => labelText(kind),
            Started: ({ startedAtMs }) => timeText(startedAtMs),
            '': ({ id }) =>
              <OperationAction key={id} id="endSessions" label="End" given={{ id }} />,
          }} />
        )}
      </Loaded>
    </Card>
  </>
);
