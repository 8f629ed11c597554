/** A VM's hardware, and the edits of its spec. */
import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import { firewallText } from '../../../contracts/firewall/wording.ts';
import type { SpecChanges } from '../../../contracts/guest/edit.ts';
import type { DiskSpec, VmSpec } from '../../../contracts/runner.ts';
import { slowMs } from '../../api.ts';
import { readWords } from '../../form-text.ts';
import { sizeText, timeText } from '../../format.ts';
import { useMay, useRead } from '../../operations.ts';
import {
  Check, Choice, Confirmation, Field, refuseTaken, type Fields,
} from '../../parts/actions.tsx';
import { Card, Facts, Loaded, Table, type Parent } from '../../parts/layout.tsx';
import { OperationAction } from '../../parts/operation-form.tsx';
import { ImageChoice } from '../images.tsx';

interface Props {
  readonly spec: VmSpec;
}

const switches = { screen: 'Screen', guestAgent: 'Guest agent', watchdog: 'Watchdog' } as const;

const cpuShares = {
  cpuLimit: { label: 'CPU limit', help: 'In CPUs of the host, such as 1.5, or none.' },
  cpuWeight: { label: 'CPU weight', help: 'Its share of a busy host; none counts as 100.' },
};

interface EditProps extends Props, Parent {
  readonly label: string;
  readonly title: string;
  readonly changes: (fields: Fields) => SpecChanges;
  readonly discardDisks?: string[];
  /** The members of the VM's project may make only some edits. */
  readonly isForMembers?: true;
}

/** The hardware of a VM on libvirt or in a cloud is changed there. */
const IsOurs = createContext(true);

function Edit({ spec, changes, discardDisks, isForMembers, ...dialog }: EditProps) {
  const [isOurs, may] = [useContext(IsOurs), useMay()];
  return isOurs && (may('editVm') || isForMembers) && (
    <OperationAction id="editVm" {...dialog} ask={{ restart: 'Allow a restart (--restart)' }}
      given={({ restart: _, ...form }) =>
        ({ vm: spec.name, changes: changes(form), discardDisks })} />
  );
}

/** An edit under a name in use would change that device. */
function added(list: 'disks' | 'nics', spec: VmSpec, name: string, fields: object): SpecChanges {
  refuseTaken(name, spec[list]);
  return Object.fromEntries(
    Object.entries(fields).map(([key, value]) => [`${list}.${name}.${key}`, value]));
}

function freeName(prefix: string, devices: readonly { name: string }[]): string {
  let number = devices.length;
  while (devices.some(({ name }) => name === `${prefix}${number}`)) number += 1;
  return `${prefix}${number}`;
}

function Machine({ spec }: Props) {
  const keys = Object.keys(switches) as (keyof typeof switches)[];
  const editsAll = useMay()('editVm');
  const editable = editsAll ? keys : [];
  const changes = (fields: Fields): SpecChanges => Object.fromEntries([
    ...Object.entries(fields).filter(([key]) => !Object.hasOwn(switches, key))
      .map(([key, text]) => [key, text === 'none' ? null : text]),
    ...editable.filter((key) => (key in fields) !== (spec[key] === true))
      .map((key) => [key, key in fields]),
  ]);
  return (
    <Card title="Machine" aside={
      <Edit spec={spec} label="Edit" title={`Edit ${spec.name}`} changes={changes} isForMembers>
        <Field label="Memory" name="memory" hint={sizeText(spec.memoryBytes)} />
        <Field label="vCPUs" name="vcpuCount" hint={String(spec.vcpuCount)} />
        {editsAll && <Field label="CPU model" name="cpuModel" hint={spec.cpuModel} />}
        {editsAll && Object.entries(cpuShares).map(([name, { label, help }]) =>
          <Field {...{ name, label, help }} hint={String(spec[name as 'cpuLimit'] ?? 'none')} />)}
        {editable.map((key) => <Check label={switches[key]} name={key} isOn={!!spec[key]} />)}
      </Edit>
    }>
      <Facts of={{
        'vCPUs': spec.vcpuCount, 'Memory': sizeText(spec.memoryBytes), 'CPU model': spec.cpuModel,
        'CPU limit': spec.cpuLimit, 'CPU weight': spec.cpuWeight, 'Machine type': spec.machineType,
        'Boots by': spec.boot.kind === 'disk' ? spec.boot.firmware.toUpperCase() : 'Kernel',
        'Files on hosts': spec.encrypted ? 'Encrypted' : null,
        'Devices': keys.flatMap((key) => (spec[key] ? switches[key] : [])).join(', ') || null,
      }} />
    </Card>
  );
}

const DiskAction = ({ spec, disk: { name, cdrom, sizeBytes } }: Props & { disk: DiskSpec }) => {
  const removal = { spec, changes: () => ({ [`disks.${name}`]: null }) };
  return cdrom ? <Edit {...removal} label="Eject" title={`Eject ${name}`} /> : (
    <div class="actions">
      <Edit spec={spec} label="Resize" title={`Resize ${name}`} isForMembers
        changes={({ size }) => ({ [`disks.${name}.size`]: size })}>
        <p>A disk can only grow. Afterwards, grow its partition in the guest.</p>
        <Field label="New size" name="size" hint={`more than ${sizeText(sizeBytes)}`} isRequired />
      </Edit>
      <Edit {...removal} label="Remove" title={`Remove ${name}`} discardDisks={[name]}>
        <p>Its data is deleted.</p>
        <Confirmation word={name} />
      </Edit>
    </div>
  );
};

function insertion(spec: VmSpec, { iso, boots }: Fields): SpecChanges {
  const { boot, disks } = spec;
  const cd = freeName('cd', disks);
  const order = (boot.kind === 'disk' ? boot.order : null) ?? disks.map(({ name }) => name);
  return {
    ...added('disks', spec, cd, { sourceImage: iso, cdrom: true }),
    ...(boots && { 'boot.order': [cd, ...order] }),
  };
}

const DiskAdditions = ({ spec }: Props) => (
  <div class="actions">
    <Edit spec={spec} label="Insert ISO" title={`Add a CD to ${spec.name}`}
      changes={(fields) => insertion(spec, fields)}>
      <ImageChoice kind="iso" />
      {spec.boot.kind === 'disk' && <Check label="Boot from it until it is ejected" name="boots" />}
    </Edit>
    <Edit spec={spec} label="Add disk" title={`Add a disk to ${spec.name}`}
      changes={({ name = freeName('disk', spec.disks), ...fields }) =>
        added('disks', spec, name, fields)}>
      <Field label="Name" name="name" hint={freeName('disk', spec.disks)} />
      <Field label="Size" name="size" hint="e.g. 20G" />
      <Field label="Image" name="sourceImage" hint="none, or its path on a host" />
      <Choice label="Bus" name="bus" of={['scsi', 'sata', 'ide', 'nvme']} blank="Default" />
    </Edit>
  </div>
);

const Disks = ({ spec }: Props) => (
  <Card title="Disks" aside={<DiskAdditions spec={spec} />}>
    <Table rows={spec.disks} empty="It has no disk." columns={{
      Disk: ({ name }) => name,
      Size: ({ sizeBytes }) => sizeText(sizeBytes),
      Kind: ({ cdrom, bus = 'virtio', format, volume }) =>
        `${bus}, ${cdrom ? 'CD-ROM' : volume === 'local' ? format : `volume ${volume.name}`}`,
      '': (disk) => disk.volume === 'local' && <DiskAction key={disk.name} {...{ spec, disk }} />,
    }} />
  </Card>
);

const Nics = ({ spec }: Props) => (
  <Card title="Network cards" aside={
    <Edit spec={spec} label="Add card" title={`Add a network card to ${spec.name}`}
      changes={(fields) => added('nics', spec, freeName('eth', spec.nics), fields)}>
      <Field label="Segment" name="segment" hint={`e.g. ${spec.nics[0]?.segment ?? 'dmz'}`}
        isRequired />
      <Choice label="Model" name="model" of={['e1000', 'e1000e', 'rtl8139', 'vmxnet3']}
        blank="virtio" />
    </Edit>
  }>
    <Table rows={spec.nics} empty="It has no network card." columns={{
      Card: ({ name }) => name,
      Segment: ({ segment }) => segment,
      MAC: ({ macAddress }) => <code>{macAddress}</code>,
      '': ({ name }) => <Edit key={name} spec={spec} label="Remove" title={`Remove ${name}`}
        changes={() => ({ [`nics.${name}`]: null })} />,
    }} />
  </Card>
);

const wordsOf = (text?: string) => (text === undefined ? undefined : readWords(text));

const Firewall = ({ spec, spec: { firewall } }: Props) => (
  <Card title="Firewall" aside={
    <Edit spec={spec} label="Set rules" title={`The firewall of ${spec.name}`}
      changes={({ isOn, ruleSets, addresses }) => ({
        firewall: isOn ? { ruleSets: wordsOf(ruleSets), addresses: wordsOf(addresses) } : null,
      })}>
      <Check label="Filter what it sends and receives" name="isOn" isOn={firewall !== undefined} />
      <Field label="Rule sets" name="ruleSets" value={firewall?.ruleSets?.join(', ')} />
      <Field label="Further addresses" name="addresses" value={firewall?.addresses?.join(', ')}
        help="What it may send from, besides the addresses of its cards." />
    </Edit>
  }>
    <p>It is {firewall === undefined ? 'off' : firewallText(firewall)}.</p>
  </Card>
);

function valueText(field: string, value: unknown): string {
  if (value === null) return 'none';
  if (typeof value === 'number' && field.endsWith('Bytes')) return sizeText(value);
  return typeof value === 'string' ? value : JSON.stringify(value, null, 1);
}

export const Edits = ({ vm }: { vm: string }) => (
  <Card title="Edits">
    <Loaded from={useRead('listSpecVersions', { vm }, slowMs)}>
      {(versions) => (
        <Table empty="It has the spec that it was created with."
          rows={versions.flatMap((one) => one.changes.map((change) => ({ ...one, ...change })))}
          columns={{
            Version: ({ version }) => version,
            Time: ({ atMs }) => timeText(atMs),
            Field: ({ field }) => <code>{field}</code>,
            From: ({ field, from }) => valueText(field, from),
            To: ({ field, to }) => valueText(field, to),
          }} />
      )}
    </Loaded>
  </Card>
);

export const Hardware = ({ spec, isOurs }: Props & { isOurs: boolean }) => (
  <IsOurs.Provider value={isOurs}>
    <Machine spec={spec} />
    <div class="grid wide"><Disks spec={spec} /><Nics spec={spec} /></div>
    {isOurs && <Firewall spec={spec} />}
  </IsOurs.Provider>
);
