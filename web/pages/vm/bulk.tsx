/** One operation on many VMs. Each is its own request, with its own authorisation and record. */
import type { ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { failureOf, request } from '../../api.ts';
import { readLabels } from '../../form-text.ts';
import { countText } from '../../format.ts';
import { perform, requestOf, useMay } from '../../operations.ts';
import { Close, Confirmation, Dialog, useStayOpen, useSubmit } from '../../parts/actions.tsx';
import { Meter } from '../../parts/charts.tsx';
import { LabelsField } from '../../parts/labels.tsx';
import { Problem, Table } from '../../parts/layout.tsx';
import { inputOf, OperationFields } from '../../parts/operation-form.tsx';
import type { Failure, Vm } from '../../resources.ts';
import { ProtectFields } from '../recovery/vm-backups.tsx';
import { graceQuestion } from './actions.tsx';
import { TargetField } from './migrate.tsx';

/** A browser has six connections, and the page needs some of them. */
const atOnceCount = 4;
const namedCountMax = 12;

interface Kind {
  readonly id: `${'start' | 'stop' | 'reboot' | 'migrate' | 'backup' | 'label' | 'delete'}Vm`
    | 'protectVm';
  readonly label: string;
  readonly fits?: (vm: Vm) => boolean;
  readonly fields?: ComponentChildren;
}

const isOurs = ({ libvirtDomain }: Vm): boolean => libvirtDomain === undefined;
const isOn = (vm: Vm): boolean => isOurs(vm) && vm.state !== 'stopped';
const grace = <OperationFields id="stopVm" ask={graceQuestion} />;

const kinds: readonly Kind[] = [
  { id: 'startVm', label: 'Start', fits: ({ state }) => state === 'stopped' },
  { id: 'stopVm', label: 'Stop', fits: isOn, fields: grace },
  { id: 'rebootVm', label: 'Reboot', fits: isOn, fields: grace },
  { id: 'migrateVm', label: 'Migrate', fits: isOurs, fields: <TargetField source={null} /> },
  { id: 'protectVm', label: 'Protect', fits: (vm) => !vm.repository, fields: <ProtectFields /> },
  { id: 'backupVm', label: 'Back up', fits: ({ repository }) => repository !== undefined },
  { id: 'labelVm', label: 'Label', fields: <LabelsField /> },
  { id: 'deleteVm', label: 'Delete', fits: isOurs,
    fields: <><p>Their disks are deleted too.</p><Confirmation word="delete" /></> },
];

type Job = Kind & { readonly vms: readonly Vm[] };
type End = { readonly of: Vm; readonly failure: Failure | null };

function Ends({ ends, count }: { ends: readonly End[]; count: number }) {
  const failed = ends.filter(({ failure }) => failure);
  return (
    <>
      <Meter label="Progress" value={ends.length} max={count} />
      <p role="status">
        {ends.length - failed.length} of {count} done
        {failed.length > 0 && `, ${failed.length} failed`}.
        {ends.length < count && ' Keep this window open.'}
      </p>
      {failed.length > 0 && <Table rows={failed} columns={{
        VM: ({ of }) => of.vm,
        Problem: ({ failure }) => [failure?.message, failure?.detail].filter(Boolean).join(': '),
      }} />}
    </>
  );
}

/** A VM can wait long for its turn. */
async function performOn({ vm, createdAtMs }: Vm, id: Kind['id'], input: object): Promise<void> {
  const now = await request<Vm>(...requestOf('getVm', { vm }));
  if (now.createdAtMs !== createdAtMs) throw new Error('Another VM has this name now');
  await perform(id, { ...input, vm });
}

function JobForm({ job: { id, label, fields, vms } }: { job: Job }) {
  const [ends, setEnds] = useState<readonly End[]>();
  const [waiting, input] = [useRef<Vm[]>([]).current, useRef<object>(null)];
  useEffect(() => () => void waiting.splice(0), []);
  const { isBusy, failure, onSubmit } = useSubmit(async (form) => {
    const given = input.current ??=
      { ...inputOf(id, form), ...(id === 'labelVm' && { set: readLabels(form['labels']) }) };
    waiting.push(...ends?.filter((end) => end.failure).map(({ of }) => of) ?? vms);
    setEnds(ends?.filter((end) => !end.failure) ?? []);
    await Promise.all(Array.from({ length: atOnceCount }, async () => {
      for (let vm = waiting.shift(); vm !== undefined; vm = waiting.shift()) {
        const end = { of: vm, failure: await performOn(vm, id, given).then(() => null, failureOf) };
        setEnds((earlier = []) => [...earlier, end]);
      }
    }));
  });
  useStayOpen(isBusy);
  const names = vms.map(({ vm }) => vm);
  return (
    <form onSubmit={onSubmit}>
      <p>
        {names.slice(0, namedCountMax).join(', ')}
        {names.length > namedCountMax && ` and ${names.length - namedCountMax} more`}
      </p>
      {ends ? <Ends ends={ends} count={names.length} /> : fields}
      <Problem failure={failure} />
      <div class="actions">
        <Close>{isBusy ? 'Skip the rest' : 'Close'}</Close>
        {!ends && <button class={id === 'deleteVm' ? 'primary danger' : 'primary'}>{label}</button>}
        {!isBusy && ends?.some((end) => end.failure) && <button>Retry the failed</button>}
      </div>
    </form>
  );
}

export function BulkActions({ vms }: { vms: readonly Vm[] }) {
  const [may, [job, setJob]] = [useMay(), useState<Job>()];
  return (
    <>
      {kinds.map((kind) => {
        const fit = vms.filter((one) => may(kind.id, one.project) && (kind.fits?.(one) ?? true));
        return fit.length > 0 && (
          <button aria-haspopup="dialog" onClick={() => setJob({ ...kind, vms: fit })}>
            {kind.label}…
          </button>
        );
      })}
      {job && (
        <Dialog title={`${job.label} ${countText(job.vms.length, 'VM')}`}
          onClose={() => setJob(undefined)}><JobForm job={job} /></Dialog>
      )}
    </>
  );
}
