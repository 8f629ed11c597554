/** The list of migrations, and one migration: live while it runs, then its figures. */
import { useEffect, useState } from 'preact/hooks';
import { failureReport } from '../../contracts/failures.ts';
import type { MigrationOutcome, MigrationStatus } from '../../contracts/migration.ts';
import { endedMs, post, url, useResource, useRights } from '../api.ts';
import { labelText, rateText, sizeText, spanText, timeText } from '../format.ts';
import { Action } from '../parts/actions.tsx';
import { Meter, RateChart, spansOf, Timeline, type RateSample } from '../parts/charts.tsx';
import {
  Badge, Card, Facts, Heading, Loaded, Problem, Table, TemporalLink, VmLink,
} from '../parts/layout.tsx';
import type { Migration, MigrationRow, Vm } from '../resources.ts';

/** Ten minutes. */
const sampleCountMax = 1_200;

const useMigration = (id: string, everyMs: number) =>
  useResource<Migration>(url`migrations/${id}`, (one) => (one?.status.outcome ? endedMs : everyMs));

const stateOf = ({ outcome, progress, phase }: MigrationStatus): string =>
  outcome?.kind ?? (progress?.paused ? 'paused' : phase);

/** A request that failed before it had a source, such as for an unknown VM, has moved nothing. */
const listedState = ({ phase, outcome, source, closedAtMs }: MigrationRow): string =>
  (outcome === 'failed' && ['', 'unknown'].includes(source) ? 'refused'
    : (closedAtMs === null ? phase : outcome) || 'queued');

export const MigrationTable = ({ path }: { path: string }) => (
  <Loaded from={useResource<MigrationRow[]>(path)}>
    {(rows) => (
      <Table rows={rows} empty="No migration yet. Start one from a VM's page." columns={{
        Migration: ({ migration, vm, source, target }) =>
          <a href={url`#/migrations/${migration}`}>{vm}: {source || '?'} → {target}</a>,
        State: (row) => <Badge state={listedState(row)} />,
        Started: ({ startedAtMs }) => timeText(startedAtMs),
        Duration: ({ startedAtMs, closedAtMs }) => closedAtMs && spanText(closedAtMs - startedAtMs),
      }} />
    )}
  </Loaded>
);

export const MigrationsPage = () => (
  <><Heading title="Migrations" /><Card><MigrationTable path="migrations?limit=100" /></Card></>
);

/** One line, for other pages. */
export function MigrationProgress({ id }: { id: string }) {
  const { status, percent = 0 } = useMigration(id, 1_500).data ?? {};
  return (
    <div class="progress">
      <a href={url`#/migrations/${id}`}>
        {status ? `${status.vm}: ${status.source} → ${status.target}` : id}
      </a>
      <Meter label="Migration" value={percent} />
      <small>{Math.floor(percent)} %{status && ` · ${labelText(stateOf(status))}`}</small>
    </div>
  );
}

const outlooks: Readonly<Record<string, string>> = {
  'not-converging': 'The guest dirties memory faster than it is sent.',
  'past-deadline': 'At this rate the migration misses its deadline.',
};

function Running({ migration: { status, percent, etaMs, lastFailure } }: { migration: Migration }) {
  const { progress, policy, waitingFor, warnings = [] } = status;
  const warning = lastFailure ?? outlooks[progress?.outlook ?? ''];
  return (
    <>
      <Meter label="Migration" value={percent} />
      <Facts large of={{
        'Progress': `${Math.floor(percent)} %`, 'Time left': spanText(etaMs),
        'Expected downtime': <>
          {spanText(progress?.estimatedDowntimeMs)}{' '}
          <small>budget {spanText(policy.downtimeBudgetMs)}</small>
        </>,
        'Sent': sizeText(progress?.bytesOnWire ?? 0),
        'Bandwidth limit':
          policy.bandwidthBytesPerSecond > 0 && rateText(policy.bandwidthBytesPerSecond),
      }} />
      {warning && <p class="problem warn">{warning}</p>}
      {warnings.map((failure) => <Problem failure={failure} />)}
      {waitingFor && progress === null && <p>Waiting for {waitingFor.what}.</p>}
    </>
  );
}

function Ended({ outcome, budgetMs }: { outcome: MigrationOutcome; budgetMs: number }) {
  if (outcome.kind === 'failed' || outcome.kind === 'cancelled') {
    const host = outcome.kind === 'failed' ? outcome.runsOn : outcome.runsOn ?? outcome.source;
    return (
      <>
        {[...outcome.kind === 'failed' ? [outcome.failure] : [], ...outcome.compensationFailures]
          .map((failure) => <Problem failure={failure} />)}
        <Card>
          <p>
            {outcome.kind === 'cancelled' && `Cancelled by ${outcome.by}. `}
            {host === null ? 'See the state of ' : `${host} has `}<VmLink vm={outcome.vm} />.
          </p>
        </Card>
      </>
    );
  }
  const { downtimeMs, totalMs, bytesOnWire, downtimeParts, totalParts } = outcome.figures;
  const problems = outcome.kind === 'completed' ? outcome.warnings
    : [failureReport('migration/damaged', outcome.exactness.detail)];
  return (
    <>
      {problems.map((failure) => <Problem failure={failure} />)}
      <Facts large of={{
        Downtime: <>{spanText(downtimeMs)} <small>budget {spanText(budgetMs)}</small></>,
        Transfer: spanText(totalMs), Sent: sizeText(bytesOnWire),
        Verification: outcome.exactness && labelText(outcome.exactness.kind),
      }} />
      <div class="grid wide">
        <Card title="Parts of the downtime"><Timeline spans={spansOf(downtimeParts)} /></Card>
        {totalParts
          && <Card title="Parts of the transfer"><Timeline spans={spansOf(totalParts)} /></Card>}
      </div>
    </>
  );
}

function Commands({ id, status }: { id: string; status: MigrationStatus }) {
  const { operates } = useRights(useResource<Vm>(url`vms/${status.vm}`, endedMs).data?.project);
  const verb = status.progress?.paused ? 'resume' : 'pause';
  return operates ? (
    <>
      <Action label={labelText(verb)} run={() => post(url`migrations/${id}/${verb}`)} />
      <Action label="Cancel migration" kind="danger"
        run={() => post(url`migrations/${id}/cancel`)} />
    </>
  ) : null;
}

export function MigrationPage({ id }: { id: string }) {
  const migration = useMigration(id, 500);
  const status = migration.data?.status;
  // The cluster keeps no history of rates, so the chart starts when the page opens.
  const [samples, setSamples] = useState<RateSample[]>([]);
  useEffect(() => {
    // Later phases keep the last heartbeat, whose rates no longer hold.
    if (!status?.progress || !status.phase.includes('copy')) return;
    const { sendBytesPerSecond: sent, dirtyBytesPerSecond: dirtied } = status.progress;
    setSamples([...samples.slice(-sampleCountMax), { atMs: Date.now(), sent, dirtied }]);
  }, [status]);
  return (
    <>
      <Heading state={status && stateOf(status)}
        title={status ? `${status.vm}: ${status.source ?? '?'} → ${status.target}` : 'Migration'}>
        {status?.outcome === null && !status.pointOfNoReturnPassed
          && <Commands id={id} status={status} />}
        {status && <a class="button" href={url`#/vms/${status.vm}`}>Show VM</a>}
        <TemporalLink to={migration.data?.workflowUrl} />
      </Heading>
      <Loaded from={migration}>
        {(data) => (data.status.outcome === null ? <Running migration={data} />
          : <Ended outcome={data.status.outcome} budgetMs={data.status.policy.downtimeBudgetMs} />)}
      </Loaded>
      {samples.length > 1 && <Card title="Throughput"><RateChart samples={samples} /></Card>}
    </>
  );
}
