/** The dialog that migrates a VM, with its dry run. */
import { useState } from 'preact/hooks';
import type { MigrationPlan } from '../../../contracts/migration/plan.ts';
import { slowMs, url } from '../../api.ts';
import { rateText, sizeText, spanText } from '../../format.ts';
import { call, useMay, useRead, type Answer } from '../../operations.ts';
import { Choice, Field, fieldsOf, goTo, useSubmit } from '../../parts/actions.tsx';
import { Facts, Problem } from '../../parts/layout.tsx';
import { inputOf, More, OperationAction, OperationFields } from '../../parts/operation-form.tsx';
import type { Vm } from '../../resources.ts';
import { outlooks } from '../migrations.tsx';

export const acceptLoss = 'Migrate even if a VM loses its network or its protection';

export function TargetField({ source }: { source: string | null }) {
  const seesHosts = useMay()('listHosts');
  const hosts = useRead('listHosts', seesHosts ? {} : null, slowMs).data
    ?.flatMap(({ host, silent, cordoned }) => (host === source || silent || cordoned ? [] : host));
  return !seesHosts ? <Field label="Target host" name="to" hint="the best" /> : (
    <Choice label="Target host" name="to" of={hosts ?? []}
      blank={hosts?.length === 0 ? 'No other host accepts VMs' : 'The best'} />
  );
}

function Estimate({ plan }: { plan: Extract<MigrationPlan, { kind: 'planned' }> }) {
  const { target, survey, obstacles, warnings = [] } = plan;
  const { totalMs, downtimeMs, outlook = '' } = survey?.prediction ?? {};
  const size = (bytes?: number | null) => bytes != null && sizeText(bytes);
  return (
    <>
      <b>{obstacles.length > 0 ? `${target} would refuse it.` : `${target} would accept it.`}</b>
      <Facts of={{
        Memory: size(survey?.memoryBytes), Disks: size(survey?.diskBytes),
        Link: survey?.link && rateText(survey.link.bytesPerSecond),
        Duration: totalMs != null && `about ${spanText(totalMs)}`,
        Downtime: downtimeMs != null && `about ${spanText(downtimeMs)}`,
      }} />
      {outlooks[outlook] && <p class="problem warn">{outlooks[outlook]}</p>}
      {[...obstacles, ...warnings, ...survey?.gaps ?? []].map((one) => <Problem failure={one} />)}
    </>
  );
}

function DryRun({ vm }: { vm: string }) {
  const [plan, setPlan] = useState<Answer<'planMigration'>>();
  const { isBusy, failure, submit } = useSubmit(async (form) => {
    setPlan(undefined);
    setPlan(await call('planMigration', { ...inputOf('planMigration', form), vm }));
  });
  return useMay()('planMigration') && (
    <div class="fields inset" role="status">
      <div class="toolbar">
        <button type="button" aria-busy={isBusy}
          onClick={({ currentTarget }) => submit(fieldsOf(currentTarget.form!))}>Dry run</button>
        <small>Checks and estimates, and moves nothing.</small>
      </div>
      <Problem failure={failure} />
      {plan && ('survey' in plan ? <Estimate plan={plan} /> : <p>It is migrating already.</p>)}
    </div>
  );
}

export const MigrateAction = ({ vm: { vm, host, cloud } }: { vm: Vm }) => (
  <OperationAction id="migrateVm" label="Migrate" kind="primary" title={`Migrate ${vm}`}
    given={{ vm }} onStart={({ workflowId }) => goTo(url`#/migrations/${workflowId}`)}>
    <TargetField source={host} />
    <OperationFields id="migrateVm"
      ask={{ downtimeBudget: 'Downtime budget', bandwidth: 'Bandwidth limit', acceptLoss }} />
    <More>
      <OperationFields id="migrateVm"
        ask={{ deadline: 'Deadline', throttle: 'Throttle, in percent', postCopy: 'Post-copy' }} />
    </More>
    {cloud === undefined && <DryRun vm={vm} />}
  </OperationAction>
);
