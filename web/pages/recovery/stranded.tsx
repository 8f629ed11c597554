/** What to do about the VMs of a silent host: on the overview, on the host and on each VM. */
import { useState } from 'preact/hooks';
import { slowMs } from '../../api.ts';
import { countText, spanText } from '../../format.ts';
import { useMay, useRead, type Input, type Item } from '../../operations.ts';
import { Card, Table, VmLink } from '../../parts/layout.tsx';
import { OperationAction } from '../../parts/operation-form.tsx';
import { RecoverDialog, type Recovery } from './recover-dialog.tsx';

type Row = Item<'listStrandedVms'>;
type Only = Input<'listStrandedVms'>;

/** The overview leaves the rest to the hosts' own pages. */
const shownCountMax = 5;

function adviceOf({ action, desired, repository, host }: Row): string {
  if (action === 'failover') return 'Fail it over; its disks are on volume servers';
  if (action === 'wait') {
    return `Bring ${host} back; it ${repository ? 'has no point yet' : 'is not protected'}`;
  }
  return desired === 'running' ? `Recover it from ${repository}`
    : 'It was stopped; a recovery from its own page starts it';
}

const ageOf = ({ pointAgeMs, action, pointFailure }: Row): string =>
  (pointAgeMs !== null ? `${spanText(pointAgeMs)} old`
    : action === 'recover' ? `Unknown: ${pointFailure?.detail}` : 'None');

function Failover({ host, vm, rows }: { host: string; vm: string | undefined; rows: Row[] }) {
  const shared = {
    label: 'Fail over', kind: 'primary', title: `Fail over ${vm ?? `the VMs of ${host}`}`,
    children: <p>Boots on another host, with every write that had reached the volume servers.</p>,
    ask: { fence: { label: `How do you know that ${host} is off?`,
      isRequired: rows.some(({ needs }) => needs === 'fence') } },
  } as const;
  return vm === undefined ? <OperationAction id="failoverHost" given={{ host }} {...shared} />
    : <OperationAction id="failoverVm" given={{ vm }} {...shared} />;
}

function SilentHost({ host, rows, only, onRecover }: {
  host: string; rows: Row[]; only: Only; onRecover: (recovery: Recovery) => void;
}) {
  const [{ vm }, mayRecover] = [only, useMay()('recoverVms')];
  const { recover, failover } = Object.groupBy(
    rows.filter(({ desired }) => vm ?? desired === 'running'), ({ action }) => action);
  const label = `Recover ${vm ?? countText(recover?.length ?? 0, 'VM')}`;
  const shown = only.host === undefined ? rows.slice(0, shownCountMax) : rows;
  return (
    <Card title={`Host ${host} has been silent for ${spanText(rows[0]?.silentForMs)}`}>
      <p>If it comes back, its VMs go on with all their data. If it is lost, start them on other
        hosts.{!mayRecover && ' That needs an admin of the cluster.'}</p>
      <Table rows={shown} columns={{
        'VM': (row) => <VmLink vm={row.vm} />, 'Newest point': ageOf, 'What to do': adviceOf,
      }} />
      {shown.length < rows.length && <a href={`#/hosts/${host}`}>All {rows.length} VMs</a>}
      <div class="bar">
        {recover && mayRecover && (
          <button class="primary" aria-haspopup="dialog" onClick={() => onRecover({
            title: label, host, needs: recover.map(({ needs }) => needs),
            wanted: vm === undefined ? { host } : { vms: [vm] },
          })}>{label}…</button>
        )}
        {failover && <Failover {...{ host, vm }} rows={failover} />}
      </div>
    </Card>
  );
}

export function Stranded(only: Only) {
  const rows = useRead('listStrandedVms', only, (all) => (all?.length ? slowMs : 5_000)).data ?? [];
  // Kept here, because the card goes as soon as its VMs have a new host.
  const [recovery, setRecovery] = useState<Recovery>();
  return (
    <>
      {[...Map.groupBy(rows, ({ host }) => host)].slice(0, shownCountMax).map(([host, vms]) => (
        <div key={host} class="stranded">
          <SilentHost {...{ host, only }} rows={vms} onRecover={setRecovery} />
        </div>
      ))}
      {recovery && <RecoverDialog of={recovery} onClose={() => setRecovery(undefined)} />}
    </>
  );
}
