/** The snapshots of a protected VM. */
import { endedMs } from '../../api.ts';
import { timeText } from '../../format.ts';
import { useRead } from '../../operations.ts';
import { Card, Loaded, Table } from '../../parts/layout.tsx';
import { OperationAction } from '../../parts/operation-form.tsx';
import { graceQuestion } from './actions.tsx';

const SnapshotActions = ({ vm, snapshot }: { vm: string; snapshot: string }) => (
  <div class="actions">
    <OperationAction id="revertSnapshot" label="Revert" kind="danger" ask={graceQuestion}
      title={`Revert ${vm} to ${snapshot}`} given={{ vm, snapshot }}>
      <p>Shuts {vm} down and boots it with the disks of the snapshot. The replaced disks are
        kept for 7 days.</p>
    </OperationAction>
    <OperationAction id="deleteSnapshot" label="Delete" kind="danger" title={`Delete ${snapshot}`}
      given={{ vm, snapshot }}>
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
          '': ({ name }) => <SnapshotActions key={name} vm={vm} snapshot={name} />,
        }} />
      )}
    </Loaded>
  </Card>
);
