/** The storage and the networks of one host. */
import { slowMs } from '../api.ts';
import { sizeText } from '../format.ts';
import { useRead } from '../operations.ts';
import { Meter } from '../parts/charts.tsx';
import { Badge, Card, Loaded, Table } from '../parts/layout.tsx';

const uses = { disks: 'VM disks', memory: 'VM memory', images: 'Images' };
const links = {
  'uplink': 'It leads off this host.',
  'no-carrier': 'The bridge or its uplink is down.',
  'host-local': 'The bridge has no uplink, so its VMs reach only this host.',
  'missing': 'The bridge does not exist.',
};

const Used = ({ total, free }: { total: number; free: number }) => (
  <div class="field">
    {sizeText(free)} free of {sizeText(total)}
    <Meter label="Used" value={total - free} max={total}
      tone={free < total / 10 ? 'bad' : 'busy'} />
  </div>
);

export const HostResources = ({ host }: { host: string }) => (
  <Loaded from={useRead('getHostResources', { host }, slowMs)}>
    {({ storage, networks }) => (
      <>
        <Card title="Storage">
          <Table rows={storage} columns={{
            'Holds': ({ use }) => uses[use],
            'File system': ({ totalBytes, freeBytes }) => (totalBytes === null
              ? <Badge state="missing" /> : <Used total={totalBytes} free={freeBytes ?? 0} />),
            'Folder': ({ path }) => <code>{path}</code>,
          }} />
        </Card>
        <Card title="Networks">
          <Table rows={networks} empty="It has no network for VMs." columns={{
            Segment: ({ segment }) => segment,
            Bridge: ({ bridge, vlan }) => (vlan === undefined ? bridge : `${bridge}, VLAN ${vlan}`),
            Link: ({ link }) => <><Badge state={link} /> <small>{links[link]}</small></>,
          }} />
        </Card>
      </>
    )}
  </Loaded>
);
