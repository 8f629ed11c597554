/** Drills: starting one from a recovery plan, following it, and its report. */
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { DrillStep, SignedDrillReport, SiteDrill } from '../../contracts/recovery/drill.ts';
import type { RecoveryPlan } from '../../contracts/recovery/plan.ts';
import { endedMs, post, slowMs, url, useResource, useRights } from '../api.ts';
import { spanText, timeText } from '../format.ts';
import { Action, FormAction, goTo, type Fields } from '../parts/actions.tsx';
import { Timeline } from '../parts/charts.tsx';
import {
  Badge, Card, Empty, Facts, Heading, Loaded, Problem, Table, TemporalLink, VmLink,
} from '../parts/layout.tsx';
import type { Drill, Vm } from '../resources.ts';

export const planOf = (id: string): string => /^drill\/([^/]+)/.exec(id)?.[1] ?? id;

const stateOf = ({ state }: Drill): string => (state === 'running' ? 'in-progress' : state);

const start = async (plan: unknown): Promise<void> =>
  goTo(url`#/drills/${(await post('drills', { plan })).workflowId}`);

/** A plan for the VMs of the first repository. Its names are quoted, since `null` is one too. */
function suggestedPlan(vms: readonly Vm[]): string {
  const repository = vms.find((one) => one.repository)?.repository;
  return repository === undefined ? '' : [
    'name: all-vms', `repository: "${repository}"`, 'vms:',
    ...vms.filter((one) => one.repository === repository).slice(0, 100).flatMap(({ vm }) =>
      [`  - name: "${vm}"`, '    checks: []  # e.g. [{tcp: 22}, {console: "login:"}]']),
  ].join('\n');
}

function PlanFields() {
  const [edited, setEdited] = useState<string>();
  const vms = useResource<Vm[]>('vms', endedMs).data ?? [];
  return (
    <>
      <p>Boots and checks copies in an isolated network. The VMs themselves keep running.</p>
      <label>
        Recovery plan (YAML or JSON)
        <textarea name="plan" rows={10} required spellcheck={false}
          value={edited ?? suggestedPlan(vms)}
          onInput={({ currentTarget }) => setEdited(currentTarget.value)} />
      </label>
      <label>
        Or load a plan file
        <input type="file" accept=".yaml,.yml,.json"
          onChange={({ currentTarget }) => void currentTarget.files?.[0]?.text().then(setEdited)} />
      </label>
    </>
  );
}

const worst = ({ signed }: Drill, key: 'achievedRpoMs' | 'achievedRtoMs'): string => {
  const values = signed?.report.sites.map((site) => site[key]) ?? [null];
  return spanText(values.includes(null) ? null : Math.max(0, ...values as number[]));
};

export function DrillsPage() {
  const run = async ({ plan = '' }: Fields) => start((await import('yaml')).parse(plan));
  return (
    <>
      <Heading title="Drills">
        {useRights().operates && (
          <FormAction label="Run drill" kind="primary" title="Run a drill" run={run}>
            <PlanFields />
          </FormAction>
        )}
      </Heading>
      <Card>
        <Loaded from={useResource<Drill[]>('drills?limit=20', slowMs)}>
          {(drills) => (
            <Table rows={drills} columns={{
              Plan: ({ id }) => <a href={url`#/drills/${id}`}>{planOf(id)}</a>,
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
            ? failure?.detail ?? 'None: only the start was tested'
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
  const path = url`drills/${id}`;
  const drill = useResource<Drill>(path, (one) => (one?.signed ? endedMs : 1_000));
  const { operates } = useRights();
  const signed = drill.data?.signed;
  return (
    <>
      <Heading title={`Drill: ${planOf(id)}`} state={drill.data && stateOf(drill.data)}>
        {operates && drill.data?.state === 'running'
          && <Action label="Cancel drill" kind="danger" run={() => post(`${path}/cancel`)} />}
        {operates && signed && <Action label="Run again" run={() => start(signed.report.plan)} />}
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
