/** One search over everything that has a name and that the user may list. */
import { useEffect, useRef } from 'preact/hooks';
import { endedMs, url } from '../api.ts';
import { countText, matcher } from '../format.ts';
import { useMay, useRead, type Answer, type Id, type Input } from '../operations.ts';
import { goTo, useSubmit } from '../parts/actions.tsx';
import { labelsText } from '../parts/labels.tsx';
import { Card, Empty, Heading, Loaded, Problem, Table } from '../parts/layout.tsx';
import { useReportedAddresses, useVms, vmColumns, wordsOfVm } from './vm/list.tsx';

export function SearchBox() {
  const input = useRef<HTMLInputElement>(null);
  const { onSubmit } = useSubmit(async ({ words }) => words && goTo(url`#/search/${words}`));
  useEffect(() => {
    const left = new AbortController();
    addEventListener('keydown', (event) => {
      const isTyping = (event.target as Element).closest('input, textarea, dialog, .screen');
      if (event.key !== '/' || isTyping) return;
      event.preventDefault();
      input.current?.focus();
      input.current?.select();
    }, left);
    return () => left.abort();
  }, []);
  return (
    <form role="search" onSubmit={onSubmit}>
      <input ref={input} type="search" name="words" aria-label="Search" aria-keyshortcuts="/"
        placeholder="Search VMs, hosts, images…" autocomplete="off" />
    </form>
  );
}

interface Found {
  readonly name: string;
  readonly link: string;
  readonly about?: string;
}

function useNamed<One extends Id>(kind: string, id: One, list: (answer: Answer<One>) => Found[]) {
  const isAllowed = useMay()(id);
  const { data, failure } = useRead(id, isAllowed ? {} as Input<One> : null, endedMs);
  const rows = data === undefined ? [] : list(data).map((one) => ({ ...one, kind }));
  return { rows, failure, isLoading: isAllowed && (data ?? failure) === undefined };
}

const on = (link: string) => (all: readonly { name: string }[]): Found[] =>
  all.map(({ name }) => ({ name, link }));

export function SearchPage({ words }: { words: string }) {
  const lists = [
    useNamed('Host', 'listHosts', (hosts) => hosts.map(({ host, facts, labels }) => ({
      name: host, link: url`#/hosts/${host}`,
      about: `${facts.migrationAddress} ${labelsText(labels)}`,
    }))),
    useNamed('Image', 'listImages', ({ images }) => on('#/images')(images)
      .filter(({ name }, at) => name !== images[at - 1]?.name)),
    useNamed('Template', 'listTemplates', on('#/new/vm/template')),
    useNamed('Project', 'listProjects', on('#/projects')),
    useNamed('Repository', 'listRepositories', on('#/repositories')),
    useNamed('Schedule', 'listSchedules', on('#/schedules')),
    useNamed('Token', 'listTokens', on('#/access')),
  ];
  const others = lists.flatMap(({ rows }) => rows)
    .filter(matcher(words, ({ name, about = '' }) => `${name} ${about}`));
  const listed = useVms();
  const addressed = useReportedAddresses(listed.data);
  const reads = [...lists, addressed];
  const hasNoOther = others.length === 0 && !reads.some(({ isLoading }) => isLoading);
  return (
    <>
      <Heading title={`Search: ${words}`} />
      <Problem failure={reads.find(({ failure }) => failure)?.failure} />
      {others.length > 0 && (
        <Card>
          <Table rows={others} columns={{
            Name: ({ name, link }) => <a href={link}>{name}</a>,
            Kind: ({ kind }) => kind, Details: ({ about }) => about,
          }} />
        </Card>
      )}
      <Loaded from={listed}>
        {() => {
          const vms = addressed.vms.filter(matcher(words, wordsOfVm));
          return vms.length === 0 ? hasNoOther && <Empty>Nothing matches.</Empty> : (
            <Card title={countText(vms.length, 'VM')}>
              <Table rows={vms} columns={vmColumns} />
            </Card>
          );
        }}
      </Loaded>
    </>
  );
}
