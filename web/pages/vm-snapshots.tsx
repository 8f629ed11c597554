/** A VM's snapshots and clones, which both need its protection. */
import { change, complete, endedMs, url, useResource, useRights } from '../api.ts';
import { timeText } from '../format.ts';
import { Choice, Field, FormAction, goTo, GraceField } from '../parts/actions.tsx';
import { Card, Empty, Loaded, Table } from '../parts/layout.tsx';
import type { Snapshot, Vm } from '../resources.ts';

const RepositoryField = () => (
  <Loaded from={useResource<{ name: string }[]>('repositories', endedMs)}>
    {(all) => (all.length === 0
      ? <p>First add a repository with <code>novacron repository add</code>.</p>
      : <Choice label="Repository" name="to" of={all.map(({ name }) => name)} />)}
  </Loaded>
);

const Unprotected = ({ vm }: { vm: string }) => (
  <Card title="Snapshots" aside={useRights().operates && (
    <FormAction label="Protect" title={`Protect ${vm}`}
      run={(fields) => complete(url`vms/${vm}/protect`, fields)}>
      <p>Copies its disks to a repository, and keeps that copy current.</p>
      <RepositoryField />
      <Field label="RPO" name="rpo" hint="the default, or e.g. 5m" />
    </FormAction>
  )}>
    <Empty>Snapshots and clones need a protected VM.</Empty>
  </Card>
);

function SnapshotActions({ vm, name }: { vm: string; name: string }) {
  const path = url`vms/${vm}/snapshots/${name}`;
  return (
    <div class="actions">
      <FormAction label="Revert" kind="danger" title={`Revert ${vm} to ${name}`}
        run={(fields) => complete(`${path}/revert`, fields)}>
        <p>Shuts {vm} down and boots it with the disks of the snapshot. The replaced disks are
          kept for 7 days.</p>
        <GraceField />
      </FormAction>
      <FormAction label="Delete" kind="danger" title={`Delete ${name}`}
        run={() => change('DELETE', path)}>
        <p>Its recovery point is then left to the repository's retention.</p>
      </FormAction>
    </div>
  );
}

function Protected({ vm }: { vm: string }) {
  const path = url`vms/${vm}`;
  const snapshots = useResource<Snapshot[]>(`${path}/snapshots`, endedMs);
  const { operates } = useRights();
  return (
    <Card title="Snapshots" aside={operates && (
      <div class="actions">
        <FormAction label="Clone" title={`Clone ${vm}`} run={(fields) =>
          complete(`${path}/clone`, fields).then(() => goTo(url`#/vms/${fields['as'] ?? vm}`))}>
          <p>Boots a copy. Its network stays off until <code>novacron vm connect</code>.</p>
          <Field label="Name of the copy" name="as" hint={`e.g. ${vm}-copy`} isRequired />
          <Choice label="From" name="snapshot" blank="Its present disks"
            of={snapshots.data?.map(({ name }) => name) ?? []} />
        </FormAction>
        <FormAction label="Take snapshot" title={`Take a snapshot of ${vm}`}
          run={(fields) => complete(`${path}/snapshots`, fields)}>
          <Field label="Name" name="name" hint="e.g. before-upgrade" isRequired />
        </FormAction>
      </div>
    )}>
      <Loaded from={snapshots}>
        {(rows) => (
          <Table rows={rows} empty="No snapshot yet." columns={{
            Snapshot: ({ name }) => name,
            Taken: ({ createdAtMs }) => timeText(createdAtMs),
            '': ({ name }) => operates && <SnapshotActions key={name} vm={vm} name={name} />,
          }} />
        )}
      </Loaded>
    </Card>
  );
}

export const Snapshots = ({ vm: { vm, repository } }: { vm: Vm }) => useRights().seesCluster
  && (repository === undefined ? <Unprotected vm={vm} /> : <Protected vm={vm} />);
