/** The repositories, and the retention, space and health of one. */
import { useState } from 'preact/hooks';
import { endedMs, url } from '../../api.ts';
import { countText, sizeText, timeText } from '../../format.ts';
import { useMay, useRead, type Answer } from '../../operations.ts';
import { goTo } from '../../parts/actions.tsx';
import { Badge, Card, Empty, Facts, Heading, Loaded, Problem, Table } from '../../parts/layout.tsx';
import { OperationAction } from '../../parts/operation-form.tsx';
import { AddRepository } from './add-repository.tsx';
import { Retention } from './retention.tsx';

const placeOf = (location: string): string => location.replace('file://', '');

export function RepositoriesPage() {
  const protections = useRead('listProtections', {}, endedMs).data;
  return (
    <>
      <Heading title="Repositories"><AddRepository /></Heading>
      <Card>
        <Loaded from={useRead('listRepositories', {}, endedMs)}>
          {(rows) => (
            <Table rows={rows} columns={{
              Repository: ({ name }) => <a href={url`#/repositories/${name}`}>{name}</a>,
              Location: (row) => placeOf(row.url),
              Protects: ({ name }) => protections && countText(
                protections.filter(({ repository }) => repository === name).length, 'VM'),
            }} empty="No repository yet. It holds the encrypted recovery points of your VMs." />
          )}
        </Loaded>
      </Card>
    </>
  );
}

function Checked({ vms }: Answer<'checkRepository'>) {
  const failures = vms.flatMap(({ id, failure }) =>
    (failure ? { ...failure, detail: `${id}: ${failure.detail}` } : []));
  const overdue = vms.filter(({ isOverdue }) => isOverdue);
  return (
    <>
      <p>The newest point opens for {vms.length - failures.length} of {
        countText(vms.length, 'VM')}.</p>
      {overdue.length > 0 && <p>Maintenance is overdue for {countText(overdue.length, 'VM')}.</p>}
      {failures.map((failure) => <Problem failure={failure} />)}
    </>
  );
}

/** On request, because the store bills the listing of every object. */
function Content({ name }: { name: string }) {
  const [usage, setUsage] = useState<Answer<'measureRepository'>>();
  return (
    <Card title="Content" aside={
      <OperationAction id="measureRepository" label="Measure" given={{ name }} onDone={setUsage} />
    }>
      {usage === undefined
        ? <Empty>Measure it to list its VMs, also deleted ones and those of other sites.</Empty> : (
          <Table rows={usage.vms} empty="It holds no VM." columns={{
            'VM': ({ vm }) => <a href={url`#/protection/${vm}`}>{vm}</a>,
            'Stored': ({ storedBytes }) => sizeText(storedBytes),
            'Last maintenance': ({ maintainedAtMs: ms }) => (ms ? timeText(ms) : 'Not yet'),
            'Last verified': ({ verifiedAtMs: ms, damaged }) =>
              (damaged.length > 0 ? <Badge state="damaged" /> : ms ? timeText(ms) : 'Not yet'),
          }} />
        )}
    </Card>
  );
}

export function RepositoryPage({ id: name }: { id: string }) {
  const [all, may] = [useRead('listRepositories', {}, endedMs), useMay()];
  const found = all.data?.find((one) => one.name === name);
  return (
    <>
      <Heading title={name}>
        <OperationAction id="checkRepository" label="Check" title={`Check ${name}`} given={{ name }}
          result={Checked}>
          <p>Opens the newest point of each VM. A drill also reads every block.</p>
        </OperationAction>
        <OperationAction id="removeRepository" label="Remove" kind="danger" title={`Remove ${name}`}
          given={{ name }} onDone={() => goTo('#/repositories')}>
          <p>The cluster forgets the repository <b>and its key</b>. The points stay in the store,
            and only your own copy of the key opens them again.</p>
        </OperationAction>
      </Heading>
      <Loaded from={all}>
        {() => (found === undefined ? <Empty>There is no such repository.</Empty> : (
          <>
            <Card>
              <Facts of={
                { Location: placeOf(found.url), Region: found.region, Endpoint: found.endpoint }} />
            </Card>
            <Retention name={name} />
            {may('measureRepository') && <Content name={name} />}
          </>
        ))}
      </Loaded>
    </>
  );
}
