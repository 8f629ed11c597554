/** Protected VMs with the age of their newest recovery point; those in trouble first. */
import { useState } from 'preact/hooks';
import { url } from '../../api.ts';
import { sizeText, spanText } from '../../format.ts';
import { useMay, useRead } from '../../operations.ts';
import { Meter } from '../../parts/charts.tsx';
import { Card, Filter, Heading, Loaded, Table } from '../../parts/layout.tsx';
import type { Protection } from '../../resources.ts';
import { ProtectionBadge } from './protection-state.tsx';
import { RecoverDialog } from './recover-dialog.tsx';
import { Stranded } from './stranded.tsx';

const isInTrouble = ({ missed, failure, state, recoveryRisk }: Protection): number =>
  Number(missed !== null || failure !== null || state === 'unknown' || recoveryRisk !== undefined);

function noteOf({ missed, progress, state, host, ...row }: Protection): string | null {
  const failure = row.failure ?? row.recoveryRisk;
  if (state === 'unknown') return `${host} does not respond`;
  return missed?.reason ?? (failure && `${failure.message}: ${failure.detail}`)
    ?? (progress && `${sizeText(progress.bytesDone)} of ${sizeText(progress.bytesTotal)}`);
}

const ago = (ms: number | null | undefined): string => (ms == null ? '–' : `${spanText(ms)} ago`);

const columns = {
  'VM': ({ vm }: Protection) => <a href={url`#/vms/${vm}/backups`}>{vm}</a>,
  'State': (row: Protection) => <><ProtectionBadge of={row} /> <small>{noteOf(row)}</small></>,
  'Newest point': ({ pointAgeMs }: Protection) => ago(pointAgeMs),
  'Writes at risk': ({ lagMs, rpoMs, missed }: Protection) => (
    <>
      {spanText(lagMs)} <small>{rpoMs ? `RPO ${spanText(rpoMs)}` : 'no RPO'}</small>
      {lagMs !== null && rpoMs !== null && <Meter label="Share of the RPO" value={lagMs}
        max={rpoMs} tone={missed ? 'bad' : 'good'} />}
    </>
  ),
  'Reported': ({ reportAgeMs }: Protection) => ago(reportAgeMs),
  'Repository': ({ repository, excludedDisks }: Protection) =>
    <>{repository} <small>{excludedDisks && `without ${excludedDisks.join(', ')}`}</small></>,
};

const none = <>No VM is protected. Select some under <a href="#/vms">VMs</a> to protect them.</>;

const absentVms =
  { title: 'Recover deleted VMs, or those of a lost site', host: 'their old host',
    needs: ['host-destroyed'] };

export function ProtectionPage() {
  const [[filter, setFilter], [isRecovering, setRecovering]] = [useState(''), useState(false)];
  const matches = ({ vm, host, repository }: Protection): boolean =>
    `${vm} ${host} ${repository}`.includes(filter.trim().toLowerCase());
  return (
    <>
      <Heading title="Protection">
        <Filter hint="Filter by VM, host or repository" onChange={setFilter} />
        {useMay()('recoverVms')
          && <button aria-haspopup="dialog" onClick={() => setRecovering(true)}>Recover…</button>}
      </Heading>
      {isRecovering && <RecoverDialog of={absentVms} onClose={() => setRecovering(false)} />}
      <Stranded />
      <Card>
        <Loaded from={useRead('listProtections', {}, 5_000)}>
          {(rows) => (
            <Table rows={rows.filter(matches).sort((a, b) => isInTrouble(b) - isInTrouble(a))}
              empty={rows.length > 0 ? 'No VM matches.' : none} columns={columns} />
          )}
        </Loaded>
      </Card>
    </>
  );
}
