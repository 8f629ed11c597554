/** One VM's protection: its state and settings, its points and their retention. */
import { endedMs, url } from '../../api.ts';
import { sizeText, spanText } from '../../format.ts';
import { useRead } from '../../operations.ts';
import { Card, Empty, Facts, Heading, Loaded } from '../../parts/layout.tsx';
import { OperationAction, OperationFields, Project } from '../../parts/operation-form.tsx';
import type { Protection, Vm } from '../../resources.ts';
import { Points } from './points.tsx';
import { ProtectionBadge, useProtection } from './protection-state.tsx';
import { Retention } from './retention.tsx';
import { DrillAction } from './start-drill.tsx';

const rpo = {
  label: 'RPO', help: 'The most recent writes that you can afford to lose, such as 5s, 15min or '
    + '1h. With "none", only backups store points.',
};
const more = {
  applicationConsistentEvery: 'Application-consistent point every', group: 'Consistency group',
  excludeDisk: 'Excluded disks',
};

export const ProtectFields = () => (
  <Loaded from={useRead('listRepositories', {}, endedMs)}>
    {(all) => (all.length === 0
      ? <p class="problem warn">First <a href="#/repositories">add a repository</a>.</p>
      : <OperationFields id="protectVm" ask={{
        to: { label: 'Repository', of: all.map(({ name }) => name), isRequired: true },
        rpo: { ...rpo, value: '5s' },
      }} />)}
  </Loaded>
);

const Protect = ({ vm, isOffered }: { vm: string; isOffered: boolean }) => (
  <OperationAction id="protectVm" label="Protect" kind="primary" title={`Protect ${vm}`}
    isOffered={isOffered} given={{ vm }} more={more}>
    <p>Copies its disks to a repository while it runs, and keeps that copy current.</p>
    <ProtectFields />
  </OperationAction>
);

const Actions = ({ vm }: { vm: string }) => (
  <>
    <OperationAction id="backupVm" label="Back up now" given={{ vm }} />
    <DrillAction vm={vm} />
    <OperationAction id="protectVm" label="Change RPO" title={`Change the protection of ${vm}`}
      given={{ vm, wait: false }} ask={{ rpo }} more={more}>
      <p>What you leave empty keeps its value.</p>
    </OperationAction>
    <OperationAction id="unprotectVm" label="Unprotect" kind="danger" given={{ vm }}
      title={`Stop protecting ${vm}`}>
      <p>It gets no new points, so a loss of its host would lose every write from now on. Its
        points stay in the repository.</p>
    </OperationAction>
  </>
);

const State = ({ of }: { of: Protection }) => (
  <Facts of={{
    'State': <ProtectionBadge of={of} />, 'Repository': of.repository,
    'RPO': of.rpoMs === null ? 'On demand' : spanText(of.rpoMs),
    'Newest point': of.pointAgeMs !== null && `${spanText(of.pointAgeMs)} old`,
    'Copied': of.progress
      && `${sizeText(of.progress.bytesDone)} of ${sizeText(of.progress.bytesTotal)}`,
    'Excluded disks': of.excludedDisks?.join(', '),
  }} />
);

export function VmBackups({ vm: shown }: { vm: Vm }) {
  const [{ vm, repository, state, spec }, protection] = [shown, useProtection(shown)];
  const canReplace = repository !== undefined && /^(running|stopped)$/.test(state)
    && !protection?.excludedDisks?.length && !spec?.disks.some(({ volume }) => volume !== 'local');
  return (
    <>
      <Card title="Protection" aside={(
        <div class="actions">
          <Protect vm={vm} isOffered={!repository} />
          {repository && <Actions vm={vm} />}
        </div>
      )}>
        {protection && <State of={protection} />}
        {!repository && <Empty>{vm} is not protected, so it gets no recovery points.</Empty>}
      </Card>
      <Points vm={vm} canReplace={canReplace} />
      {repository && <Retention name={repository} vm={vm} />}
    </>
  );
}

/** Also for a VM that was deleted or belongs to another site. */
export function BackupsPage({ id }: { id: string }) {
  const { data, failure } = useRead('getVm', { vm: id });
  const isHere = failure?.code !== 'vm/unknown';
  return (
    <Project.Provider value={data?.project}>
      <Heading title={`Backups of ${id}`}>
        {isHere && <a class="button" href={url`#/vms/${id}`}>Open the VM</a>}
      </Heading>
      {!isHere && <p>This cluster has no VM {id}. You can restore a copy from its points.</p>}
      {isHere && data ? <VmBackups vm={data} /> : failure && <Points vm={id} canReplace={false} />}
    </Project.Provider>
  );
}
