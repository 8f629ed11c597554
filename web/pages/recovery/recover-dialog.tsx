/** Recovers VMs from their repository, after a dry run that shows what is lost. */
import type { RecoveryOutcome, RecoveryRow } from '../../../contracts/recovery/recovery.ts';
import { follow } from '../../api.ts';
import { spanText, timeText } from '../../format.ts';
import { call, type Input } from '../../operations.ts';
import { Check, Field, type Fields } from '../../parts/actions.tsx';
import { Badge, Problem, Table, VmLink } from '../../parts/layout.tsx';
import { ReviewDialog, type Review } from './review-dialog.tsx';

/** A failed recovery has rows too, which say how far each VM has come. */
async function rowsOf(input: Input<'recoverVms'>): Promise<readonly RecoveryRow[]> {
  const started = await call('recoverVms', input);
  const { result } = await follow(started).catch(async (error: unknown) => {
    const ended = await call('getOperation', { operation: started.id });
    if ((ended.result as RecoveryOutcome | undefined)?.failure === null) return ended;
    throw error;
  });
  return (result as RecoveryOutcome).rows;
}

const Problems = ({ rows }: { rows: readonly RecoveryRow[] }) => (
  <>
    {rows.flatMap(({ vm, failure, warnings = [] }) => [failure ?? [], warnings].flat().map((one) =>
      <Problem failure={{ ...one, detail: `${vm}: ${one.detail}` }} />))}
  </>
);

const Survey = ({ rows }: { rows: readonly RecoveryRow[] }) => (
  <Table rows={rows} empty="No VM can be recovered." columns={{
    'VM': ({ vm }) => vm,
    'Point': ({ survey }) => (survey ? timeText(survey.pointTakenAtMs) : '–'),
    'Writes that are lost': ({ survey, fencing }) => (
      fencing === 'none' || (fencing === 'planned' && survey?.isNewest) ? 'None'
        : survey && `Those of the last ${spanText(survey.pointAgeMs)}`),
    'New host': ({ host }) => host ?? '–',
  }} />
);

const Result = ({ rows }: { rows: readonly RecoveryRow[] }) => (
  <>
    <Table rows={rows} columns={{
      VM: ({ vm }) => <VmLink vm={vm} />,
      State: ({ state }) => <Badge state={/healthy|running/.test(state) ? 'running' : 'failed'} />,
      Host: ({ host, state }) => (state === 'unchanged' ? '–' : host),
      Took: ({ achievedRtoMs }) => spanText(achievedRtoMs),
    }} />
    <Problems rows={rows} />
  </>
);

export interface Recovery {
  /** Absent if the dialog asks for the VMs. */
  readonly wanted?: Input<'planRecovery'>;
  readonly title: string;
  readonly host: string;
  /** What the operator must state; see `StrandedVm`. */
  readonly needs: readonly string[];
}

async function review({ wanted }: Recovery, { vms = '', from, ...form }: Fields): Promise<Review> {
  const { plans, leftOut } =
    await call('planRecovery', wanted ?? { vms: vms.split(/[\s,]+/), from });
  const fencing = { fence: form['fence'], hostDestroyed: 'hostDestroyed' in form };
  const run = async (how: Omit<Input<'recoverVms'>, 'plan'>) =>
    (await Promise.all(plans.map((plan) => rowsOf({ plan, ...fencing, ...how })))).flat();
  const rows = await run({ mode: 'survey' });
  const canRun = rows.length > 0 && rows.every(({ failure }) => failure === null);
  return {
    shown: (
      <>
        <Survey rows={rows} />
        {leftOut.length > 0 && <p>Left out: {leftOut.map(({ vm }) => vm).join(', ')}.</p>}
        <Problems rows={rows} />
      </>
    ),
    confirm: canRun ? async () => <Result rows={await run({ acceptLoss: true })} /> : undefined,
  };
}

export const RecoverDialog = ({ of, onClose }: { of: Recovery; onClose: () => void }) => (
  <ReviewDialog title={of.title} label="Recover" review={(form) => review(of, form)}
    onClose={onClose}>
    <p>Boots each VM from its newest recovery point, with its own name and addresses. Nothing
      changes until you have reviewed what is lost.</p>
    {of.wanted === undefined && (
      <>
        <Field label="VMs" name="vms" hint="e.g. db, web" isRequired />
        <Field label="Repository" name="from" hint="the one that has their points" />
      </>
    )}
    <Field label={`How do you know that ${of.host} is off?`} name="fence"
      hint="e.g. I switched its power off" isRequired={of.needs.includes('fence')}
      help={of.needs.includes('fence') || of.wanted === undefined
        ? 'A host that is only cut off still runs its VMs, and you would have two copies of each.'
        : 'Optional. It goes into the record of the recovery.'} />
    {of.needs.includes('host-destroyed') && <Check name="hostDestroyed"
      label="The host is destroyed or wiped, so it cannot boot a VM by itself" />}
  </ReviewDialog>
);
