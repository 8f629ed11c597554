/** The list of hosts. */
import { useState } from 'preact/hooks';
import { slowMs } from '../api.ts';
import { compareNames, matcher, sizeText } from '../format.ts';
import { useRead, type Item } from '../operations.ts';
import { labelsText } from '../parts/labels.tsx';
import { Badge, Card, Filter, Heading, Loaded, Table } from '../parts/layout.tsx';
import { HostLink } from '../parts/links.tsx';
import { hostState } from './host.tsx';

const wordsOf = (one: Item<'listHosts'>): string =>
  `${one.host} ${hostState(one)} ${one.facts.migrationAddress} ${labelsText(one.labels)}`;

export function HostsPage() {
  const [filter, setFilter] = useState('');
  return (
    <>
      <Heading title="Hosts"><Filter hint="Name, state or label" onChange={setFilter} /></Heading>
      <Card>
        <Loaded from={useRead('listHosts', {}, slowMs)}>
          {(hosts) => (
            <Table empty="No host matches." rows={hosts.filter(matcher(filter, wordsOf))
              .toSorted((a, b) => compareNames(a.host, b.host))} columns={{
              Host: ({ host }) => <HostLink host={host} />,
              State: (host) => <Badge state={hostState(host)} />,
              VMs: ({ vms }) => vms.length,
              Memory: ({ facts }) => sizeText(facts.memoryBytes),
              Address: ({ facts }) => facts.migrationAddress,
              Networks: ({ facts }) => facts.segments.join(', '),
              Labels: ({ labels }) => labelsText(labels),
            }} />
          )}
        </Loaded>
      </Card>
    </>
  );
}
