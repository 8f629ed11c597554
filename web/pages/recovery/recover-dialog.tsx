/** Recovers VMs from their repository, after a dry run that shows what is lost. */
import {
  runWithoutRefused, type LeftOutVm, type RecoveryPlans,
} from '../../../contracts/recovery/partial-recovery.ts';
import type { RecoveryOutcome, RecoveryRow } from '../../../contracts/recovery/recovery.ts';
import { follow } from '../../api.ts';
import { spanText, timeText } from '../../format.ts';
import { call, type Input } from '../../operations.ts';
import { Check, Field, type Fields } from '../../parts/actions.tsx';
import { Badge, Problem, Table, VmLink, withCode } from '../../parts/layout.tsx';
import { ReviewDialog, type Review } from './review-dialog.tsx';

/** A failed recovery has rows too, which say how far each VM has come. */
async function outcomeOf(input: Input<'recoverVms'>): Promise<RecoveryOutcome> {
  const started = await call('recoverVms', input);
  const { result } = await follow(started).catch(async (error: unknown) => {
    const ended = await call('getOperation', { operation: started.id });
    if ((ended.result as RecoveryOutcome | undefined)?.failure === null) return ended;
    throw error;
  });
  return result as RecoveryOutcome;
}

interface Ended {
  readonly rows: readonly RecoveryRow[];
  readonly leftOut: readonly LeftOutVm[];
}

const Problems = ({ rows, leftOut }: Ended) => (
  <>
    {leftOut.map(({ vm, reason, isDown }) =>
      <p class={isDown ? 'problem warn' : undefined}>{vm} is left out: {withCode(reason)}</p>)}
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

const Result = ({ rows, leftOut }: Ended) => (
  <>
    <Table rows={rows} columns={{
      VM: ({ vm }) => <VmLink vm={vm} />,
      State: ({ state }) => <Badge state={/healthy|running/.test(state) ? 'running' : 'failed'} />,
      Host: ({ host, state }) => (state === 'unchanged' ? '–' : host),
      Took: ({ achievedRtoMs }) => spanText(achievedRtoMs),
    }} />
    <Problems rows={rows} leftOut={leftOut} />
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
  const planned = await call('planRecovery', wanted ?? { vms: vms.split(/[\s,]+/), from });
  const fencing = { fence: form['fence'], hostDestroyed: 'hostDestroyed' in form };
  const run = async (plans: RecoveryPlans, how: Omit<Input<'recoverVms'>, 'plan'>) => {
    const ended = await runWithoutRefused(plans, (plan) => outcomeOf({ plan, ...fencing, ...how }));
    return { ...ended, rows: ended.outcomes.flatMap(({ rows }) => rows) };
  };
  const survey = await run(planned, { mode: 'survey' });
  const canRun = survey.rows.length > 0 && survey.rows.every(({ failure }) => failure === null);
  const confirm = async () => <Result {...await run(survey, { acceptLoss: true })} />;
  return {
    shown: <><Survey rows={survey.rows} /><Problems {...survey} /></>,
    confirm: canRun ? confirm : undefined,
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
