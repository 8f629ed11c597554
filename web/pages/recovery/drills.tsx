/** Drills: their list, the progress of one, and its report. */
import { useEffect, useMemo } from 'preact/hooks';
import type { DrillStep, SignedDrillReport, SiteDrill } from '../../../contracts/recovery/drill.ts';
import type { RecoveryPlan } from '../../../contracts/recovery/plan.ts';
import { endedMs, slowMs, url } from '../../api.ts';
import { spanText, timeText } from '../../format.ts';
import { useRead, type Item } from '../../operations.ts';
import { Timeline } from '../../parts/charts.tsx';
import {
  Badge, Card, Empty, Facts, Heading, Loaded, Problem, Table, TemporalLink, VmLink,
} from '../../parts/layout.tsx';
import { OperationAction } from '../../parts/operation-form.tsx';
import { DrillAction, PlanDrillAction, showDrill } from './start-drill.tsx';

type Drill = Item<'listDrills'>;

export const planOf = (id: string): string => /^drill\/([^/]+)/.exec(id)?.[1] ?? id;

const stateOf = ({ state }: Drill): string => (state === 'running' ? 'in-progress' : state);

const worst = ({ signed }: Drill, key: 'achievedRpoMs' | 'achievedRtoMs'): string => {
  const values = signed?.report.sites.map((site) => site[key]) ?? [null];
  return spanText(values.includes(null) ? null : Math.max(0, ...values as number[]));
};

export function DrillsPage() {
  return (
    <>
      <Heading title="Drills"><PlanDrillAction /><DrillAction /></Heading>
      <Card>
        <Loaded from={useRead('listDrills', { limit: 20 }, slowMs)}>
          {(drills) => (
            <Table rows={drills} columns={{
              Drill: ({ id }) => <a href={url`#/drills/${id}`}>{planOf(id)}</a>,
              State: (drill) => <Badge state={stateOf(drill)} />,
              Started: ({ startedAtMs }) => timeText(startedAtMs),
              RPO: (drill) => worst(drill, 'achievedRpoMs'),
              RTO: (drill) => worst(drill, 'achievedRtoMs'),
            }} empty="No drill yet. A drill shows that protected VMs recover, and how fast." />
          )}
        </Loaded>
      </Card>
    </>
  );
}

const Steps = ({ steps }: { steps: readonly DrillStep[] }) => (
  <Card title="Timeline">
    {steps.length === 0 ? <Empty>No step has ended yet.</Empty> : (
      <Timeline spans={steps.map(({ vm, name, startedAtMs, endedAtMs, passed }) => ({
        label: `${vm === null ? '' : `${vm}: `}${name}${passed ? '' : ' (failed)'}`,
        fromMs: startedAtMs, untilMs: endedAtMs, tone: passed ? 'good' : 'bad',
      }))} />
    )}
  </Card>
);

function SiteReport({ site, plan }: { site: SiteDrill; plan: RecoveryPlan }) {
  const against = (ms: number | null, objectiveMs: number | undefined) =>
    <>{spanText(ms)} {objectiveMs && <small>objective {spanText(objectiveMs)}</small>}</>;
  return (
    <>
      <Problem failure={site.failure} />
      <Facts large of={{
        'Ran on': site.site, 'RPO': against(site.achievedRpoMs, plan.rpo),
        'RTO': against(site.achievedRtoMs, plan.rto),
        'Left behind': site.leftovers.join('; ') || 'Nothing', ...site.notes,
      }} />
      <Card title="VMs">
        <Table rows={site.vms} empty="No VM was started." columns={{
          VM: ({ vm }) => <VmLink vm={vm} />,
          Result: ({ passed }) => <Badge state={passed ? 'passed' : 'failed'} />,
          RPO: ({ achievedRpoMs }) => spanText(achievedRpoMs),
          RTO: ({ achievedRtoMs }) => spanText(achievedRtoMs),
          Blocks: ({ verified }) => (verified ? 'Verified' : 'Not verified'),
          Checks: ({ checks, failure }) => (checks.length === 0
            ? failure?.detail ?? 'None, so nothing shows that the guest has booted'
            : checks.map(({ check, passed, detail }) =>
              <div>{passed ? `✓ ${check}` : `✗ ${check}: ${detail}`}</div>)),
        }} />
      </Card>
      <Steps steps={site.timeline} />
    </>
  );
}

function Download({ signed }: { signed: SignedDrillReport }) {
  const { id } = signed.report;
  const href = useMemo(() => URL.createObjectURL(
    new Blob([JSON.stringify(signed, null, 2)], { type: 'application/json' })), [id]);
  useEffect(() => () => URL.revokeObjectURL(href), [href]);
  return (
    <a class="button" href={href} download={`${id.replaceAll(/\W/g, '-')}.json`}>Download report</a>
  );
}

export function DrillPage({ id }: { id: string }) {
  const drill = useRead('getDrill', { drill: id }, (one) => (one?.signed ? endedMs : 1_000));
  const signed = drill.data?.signed;
  return (
    <>
      <Heading title={`Drill: ${planOf(id)}`} state={drill.data && stateOf(drill.data)}>
        <OperationAction id="cancelDrill" label="Cancel drill" kind="danger" given={{ drill: id }}
          isOffered={drill.data?.state === 'running'} />
        {signed && <OperationAction id="runDrill" label="Run again" onStart={showDrill}
          given={{ plan: signed.report.plan }} />}
        {signed && <Download signed={signed} />}
        <TemporalLink to={drill.data?.workflowUrl} />
      </Heading>
      <Loaded from={drill}>
        {({ steps, startedAtMs }) => (
          <>
            <small>Started {timeText(startedAtMs)}</small>
            {signed === undefined ? <Steps steps={steps} /> : signed.report.sites
              .map((site) => <SiteReport site={site} plan={signed.report.plan} />)}
          </>
        )}
      </Loaded>
    </>
  );
}
