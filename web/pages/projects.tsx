/** Projects, with what they use of their quotas. */
import type { Amounts } from '../../contracts/api/project.ts';
import { openNetwork, type ProjectNetwork } from '../../contracts/firewall/rules.ts';
import { networkText } from '../../contracts/firewall/wording.ts';
import { gib } from '../../contracts/units.ts';
import { endedMs, slowMs, url } from '../api.ts';
import { readCount, readSize } from '../form-text.ts';
import { sizeText } from '../format.ts';
import { useMay, useRead, type Item } from '../operations.ts';
import { Check, Field, refuseTaken, type Fields } from '../parts/actions.tsx';
import { Meter } from '../parts/charts.tsx';
import { Card, Empty, Facts, Heading, Loaded, withCode } from '../parts/layout.tsx';
import { OperationAction, OperationFields } from '../parts/operation-form.tsx';

type Project = Item<'listProjects'>;

const count = { read: readCount, shown: String, exact: String };
const size = {
  read: readSize, shown: sizeText,
  exact: (bytes: number) => (bytes % gib === 0 ? `${bytes / gib}GiB` : `${bytes}B`),
};
const amounts = [
  { key: 'vmCount', label: 'VMs', ...count }, { key: 'vcpuCount', label: 'vCPUs', ...count },
  { key: 'memoryBytes', label: 'Memory', ...size }, { key: 'diskBytes', label: 'Disks', ...size },
] as const;

const quotaOf = (form: Fields): Partial<Amounts> => Object.fromEntries(
  amounts.filter(({ key }) => key in form).map(({ key, read }) => [key, read(form[key]!)]));

function Settings({ project }: { project?: Project }) {
  const templates = useRead('listTemplates', {}, endedMs).data?.map(({ name }) => name);
  const segments = useRead('listHosts', {}, endedMs).data?.flatMap(({ facts }) => facts.segments);
  const some = (label: string, own: readonly string[] = [], all: readonly string[] = []) => (
    { label, value: own.join(', '), help: `any of: ${[...new Set(all)].join(', ') || 'none'}` });
  return (
    <>
      <div class="fields columns">
        {amounts.map(({ key, label, exact }) => {
          const limit = project?.quota[key];
          return <Field label={label} name={key} hint="no limit"
            value={limit === undefined ? '' : exact(limit)} />;
        })}
      </div>
      <OperationFields id="setProject" ask={{
        templates: some('Templates', project?.templates, templates),
        segments: some('Networks', project?.segments, segments),
        hosts: { label: 'Hosts', value: project?.hosts, help: 'any, or a label such as pool=shop' },
      }} />
      <Check label="Encrypt its new VMs" name="encrypted" isOn={project?.encrypted === true} />
    </>
  );
}

const ranges = { label: 'Address ranges', help: 'for its VMs, such as 192.0.2.64/26' };

const Network = ({ name, network }: { name: string; network: ProjectNetwork }) => (
  <OperationAction id="setProjectNetwork" label="Network" title={`The network of ${name}`}
    given={(form) => ({
      project: name, ...!form['ranges'] && { ranges: [] }, ...!form['ruleSets'] && { ruleSets: [] },
    })}
    ask={{
      isolation: { label: 'Isolation', value: network.isolation ? 'on' : 'off', isRequired: true },
      ranges: { ...ranges, value: network.ranges.join(', ') },
      ruleSets: { label: 'Rule sets', value: network.ruleSets.join(', '), help: 'for all its VMs' },
    }}
    result={(changed) => [`It is ${networkText(changed)}.`, ...changed.warnings]
      .map((text) => <p>{withCode(text)}</p>)} />
);

function ProjectCard({ project, network }: { project: Project; network?: ProjectNetwork }) {
  const { name, quota, usage, templates, segments, hosts = 'Any' } = project;
  return (
    <Card title={<a href={url`#/search/project=${name}`}>{name}</a>} aside={
      <div class="actions">
        <OperationAction id="setProject" label="Edit" title={`Edit ${name}`}
          given={(form) => (
            { project: name, quota: quotaOf(form), encrypted: 'encrypted' in form })}>
          <Settings project={project} />
        </OperationAction>
        {network && <Network {...{ name, network }} />}
        <OperationAction id="deleteProject" label="Delete" kind="danger" title={`Delete ${name}`}
          given={{ project: name }}>
          <p>It must have no VMs. Its tokens are revoked.</p>
        </OperationAction>
      </div>
    }>
      <div class="fields columns">
        {amounts.map(({ key, label, shown }) => (
          <div class="field">
            {label}: {shown(usage[key])}
            {quota[key] === undefined ? ', no limit' : ` of ${shown(quota[key])}`}
            <Meter label={label} value={quota[key] ? usage[key] : 0} max={quota[key] ?? 1} />
          </div>
        ))}
      </div>
      <Facts of={{
        Templates: templates.join(', ') || 'None', Networks: segments.join(', ') || 'None',
        Hosts: hosts, Firewall: network && networkText(network),
        ...project.encrypted === true && { 'New VMs': 'Encrypted' },
      }} />
    </Card>
  );
}

export function ProjectsPage() {
  const projects = useRead('listProjects', {}, slowMs);
  const networks = useRead('getFirewall', useMay()('getFirewall') ? {} : null, slowMs).data;
  const networkOf = ({ name }: Project) => networks
    && { network: networks.projects.find((one) => one.name === name) ?? openNetwork };
  const given = (form: Fields) => {
    refuseTaken(form['project'], projects.data);
    return { quota: quotaOf(form) };
  };
  return (
    <>
      <Heading title="Projects">
        <OperationAction id="createProject" label="Add project" kind="primary" title="Add a project"
          given={given} ask={{ isolation: 'Isolate its VMs from all others', ranges }}>
          <Field label="Name" name="project" hint="e.g. shop" isRequired />
          <Settings />
        </OperationAction>
      </Heading>
      <Loaded from={projects}>
        {(all) => (all.length === 0
          ? <Card><Empty>No project yet. It gives a team its own VMs, within a quota.</Empty></Card>
          : <div class="grid wide">{all.map((one) =>
            <ProjectCard key={one.name} project={one} {...networkOf(one)} />)}</div>)}
      </Loaded>
    </>
  );
}
