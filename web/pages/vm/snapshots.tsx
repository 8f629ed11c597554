/** The snapshots of a protected VM. */
import { endedMs } from '../../api.ts';
import { timeText } from '../../format.ts';
import { useRead, type Item } from '../../operations.ts';
import { Confirmation } from '../../parts/actions.tsx';
import { Card, Loaded, Table } from '../../parts/layout.tsx';
import { OperationAction } from '../../parts/operation-form.tsx';
import { graceQuestion } from './actions.tsx';

const SnapshotActions = (
  { vm, of: { name: snapshot, earlierVm } }: { vm: string; of: Item<'listSnapshots'> },
) => (
  <div class="actions">
    <OperationAction id="revertSnapshot" label="Revert" kind="danger" ask={graceQuestion}
      title={`Revert ${vm} to ${snapshot}`} given={{ vm, snapshot, earlierVm }}>
      <p>Shuts {vm} down and boots it with the disks of the snapshot. The replaced disks are
        kept for 7 days.</p>
      {earlierVm && <>
        <p class="problem warn">These are the disks of a deleted VM that had the same name.</p>
        <Confirmation word={vm} />
      </>}
    </OperationAction>
    <OperationAction id="deleteSnapshot" label="Delete" kind="danger" title={`Delete ${snapshot}`}
      given={{ vm, snapshot, earlierVm }}>
      <p>Its recovery point is then left to the repository's retention.</p>
    </OperationAction>
  </div>
);

export const Snapshots = ({ vm }: { vm: string }) => (
  <Card title="Snapshots" aside={
    <OperationAction id="createSnapshot" label="Take snapshot" title={`Take a snapshot of ${vm}`}
      given={{ vm }} ask={{ name: { label: 'Name', help: 'such as before-upgrade' } }} />
  }>
    <Loaded from={useRead('listSnapshots', { vm }, endedMs)}>
      {(rows) => (
        <Table rows={rows} empty="No snapshot yet." columns={{
          Snapshot: ({ name, earlierVm }) => (earlierVm ? `${name} (of an earlier VM)` : name),
          Taken: ({ createdAtMs }) => timeText(createdAtMs),
          // Of the earlier VMs' snapshots of one name, a request means the newest.
          '': (one) => rows.find(({ name, earlierVm }) =>
            name === one.name && earlierVm === one.earlierVm) === one
            && <SnapshotActions key={`${one.name} ${one.branch}`} vm={vm} of={one} />,
        }} />
      )}
    </Loaded>
  </Card>
);
