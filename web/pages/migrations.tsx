/** The list of migrations, and one migration: live while it runs, then its figures. */
import { useEffect, useState } from 'preact/hooks';
import { failureReport } from '../../contracts/failures.ts';
import type { MigrationOutcome, MigrationStatus } from '../../contracts/migration.ts';
import { endedMs, url } from '../api.ts';
import { labelText, rateText, sizeText, spanText, timeText } from '../format.ts';
import { useRead } from '../operations.ts';
import { Meter, RateChart, spansOf, Timeline, type RateSample } from '../parts/charts.tsx';
import {
  Badge, Card, Facts, Heading, Loaded, Problem, Table, TemporalLink, VmLink,
} from '../parts/layout.tsx';
import { OperationAction, Project } from '../parts/operation-form.tsx';
import type { Migration, MigrationRow } from '../resources.ts';

/** Ten minutes. */
const sampleCountMax = 1_200;

const useMigration = (id: string, everyMs: number) =>
  useRead('getMigration', { migration: id }, (one) => (one?.status.outcome ? endedMs : everyMs));

const stateOf = ({ outcome, progress, phase }: MigrationStatus): string =>
  outcome?.kind ?? (progress?.paused ? 'paused' : phase);

/** A request that failed before it had a source, such as for an unknown VM, has moved nothing. */
const listedState = ({ phase, outcome, source, closedAtMs }: MigrationRow): string =>
  (outcome === 'failed' && ['', 'unknown'].includes(source) ? 'refused'
    : (closedAtMs === null ? phase : outcome) || 'queued');

export const MigrationTable = ({ vm: only }: { vm?: string }) => (
  <Loaded from={useRead('listMigrations', { vm: only, limit: 100 })}>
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
  <><Heading title="Migrations" /><Card><MigrationTable /></Card></>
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

export const outlooks: Readonly<Record<string, string>> = {
  'not-converging': 'The guest dirties memory faster than it is sent.',
  'past-deadline': 'At this rate the migration misses its deadline.',
};

/** Other phases have no heartbeat, or keep an old one whose figures no longer hold. */
const transferOf = ({ phase, progress }: MigrationStatus) =>
  (/copy|switchover/.test(phase) ? progress : null);

function Running({ migration: { status, percent, etaMs, lastFailure } }: { migration: Migration }) {
  const { policy, waitingFor, warnings = [] } = status;
  const progress = transferOf(status);
  const warning = lastFailure ?? outlooks[progress?.outlook ?? ''];
  return (
    <>
      <Meter label="Migration" value={percent} />
      <Facts large of={{
        'Progress': `${Math.floor(percent)} %`, 'Time left': spanText(etaMs),
        'Expected downtime': progress && <>
          {spanText(progress.estimatedDowntimeMs)}{' '}
          <small>budget {spanText(policy.downtimeBudgetMs)}</small>
        </>,
        'Sent': progress && sizeText(progress.bytesOnWire),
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
            {outcome.wasRebooted && ' It was rebooted, and lost what was only in memory.'}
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
  const [verb, given] = [status.progress?.paused ? 'resume' : 'pause', { migration: id }] as const;
  return (
    <Project.Provider value={useRead('getVm', { vm: status.vm }, endedMs).data?.project}>
      <OperationAction id={`${verb}Migration`} label={labelText(verb)} given={given} />
      <OperationAction id="cancelMigration" label="Cancel migration" kind="danger" given={given} />
    </Project.Provider>
  );
}

export function MigrationPage({ id }: { id: string }) {
  const migration = useMigration(id, 500);
  const status = migration.data?.status;
  // The cluster keeps no history of rates, so the chart starts when the page opens.
  const [samples, setSamples] = useState<RateSample[]>([]);
  useEffect(() => {
    const progress = status && transferOf(status);
    if (!progress) return;
    const { sendBytesPerSecond: sent, dirtyBytesPerSecond: dirtied } = progress;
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
