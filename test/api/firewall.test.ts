/** Rule sets, isolated projects and `explain`, with a real API server and ledger. */
import { afterAll, expect, it, vi } from 'vitest';
import { vmName } from '../../contracts/identity.ts';
import { parseRange, rangeText } from '../../contracts/firewall/ranges.ts';
import { hardwareNeeds, hardwareObstacle } from '../../contracts/guest/hardware.ts';
import { parseVmRequest } from '../../contracts/input/vm-request.ts';
import { localApi } from './local-api.ts';

const api = await localApi();
afterAll(() => api.close());

let cardCount = 10;
const card = (address?: string) =>
  [{ name: 'eth0', segment: 'lab', macAddress: `52:54:00:00:00:${cardCount += 1}`, ...address && { address: `${address}/24` } }];
const firewall = {};
const explain = async (question: string) => {
  const [from = '', to = '', traffic = '', as] = question.split(' ');
  const { body } = await api.admin(`GET /v1/firewall/explanation?${new URLSearchParams({ from, to, traffic, ...as && { as } })}`);
  return body.detail ?? `${body.allowed}: ${body.checks.at(-1)?.reason}`;
};
const refusalOf = async (...request: Parameters<typeof api.admin>) => (await api.admin(...request)).body.detail;

it.each([
  'tcp from', 'tcp 0 from any', 'tcp 65536 from any', 'tcp 9-8 from any', 'tcp 80, from any', 'icmp 8 from any', 'all 80 from any',
  'tcp from 192.0.2.1/24', 'tcp from 192.0.2.0/33', 'tcp from project', 'tcp from label role', 'tcp from any; accept', 'tcp from fe80::1%eth0',
])('refuses the rule "%s"', async (rule) => {
  expect(await refusalOf('PUT /v1/firewall/rule-sets/bad', { allow: [rule] })).toContain('a rule such as');
});

it.each([['::', '::'], ['2001:DB8:0:0:1::/80', '2001:db8::1:0:0:0/80'], ['::ffff:192.0.2.1', '::ffff:c000:201'], ['1::', '1::'], ['0.0.0.0/0', '0.0.0.0/0']])(
  'reads the range %s', (text, printed) => expect(rangeText(parseRange(text)!)).toBe(printed));

it('isolates a project that is created, but not one that a program of 0.2.0 sets', async () => {
  const segments = ['lab'];
  expect(await refusalOf('POST /v1/projects/shop', { segments })).toContain('needs address ranges');
  await api.admin('POST /v1/projects/shop', { segments, ranges: ['192.0.2.64/26', '2001:db8::/64'] });
  expect(await refusalOf('POST /v1/projects/shop', { isolation: false })).toContain('shop exists');
  expect(await refusalOf('POST /v1/projects/bank', { ranges: ['192.0.2.0/25'] })).toContain('overlaps a range of the project shop');
  await api.admin('PUT /v1/projects/shop', { segments });
  await api.admin('PUT /v1/projects/old', { segments });
  expect(await api.addVm('legacy', { project: 'old', nics: card('192.0.2.200') })).toMatchObject({ accepted: true });
  expect(await refusalOf('POST /v1/projects/bank', { ranges: ['192.0.2.192/26'] })).toContain('legacy of the project old');
  await api.admin('POST /v1/projects/bank', { segments, ranges: ['192.0.2.128/26'] });
  for (const [spec, reason] of [
    [{ project: 'shop', nics: card('192.0.2.65') }, 'needs a firewall'],
    [{ project: 'shop', nics: card('192.0.2.1'), firewall }, "outside the project's ranges"],
    [{ project: 'old', nics: card('192.0.2.65') }, 'in a range of another project'],
    [{ project: 'old', nics: card(), firewall }, 'could send nothing'],
    [{ nics: card('192.0.2.2'), firewall: { ruleSets: ['typo'] } }, 'no rule set typo'],
  ] as const) expect(await api.addVm('wrong', spec as never)).toMatchObject({ reason: expect.stringContaining(reason) });
});

it('explains which rule decides', async () => {
  await api.admin('PUT /v1/firewall/rule-sets/database',
    { allow: [' tcp  5432, 6000-6001 from project bank label role=report', 'udp 53 from label role=report', 'icmp from 198.51.100.0/24'] });
  await api.addVm('db', { project: 'shop', nics: card('192.0.2.65'), firewall: { ruleSets: ['database'] } });
  await api.addVm('web', { project: 'shop', nics: card(), firewall });
  await api.addVm('teller', { project: 'bank', nics: card('192.0.2.129'), firewall, labels: { role: 'report' } });
  await api.addVm('clerk', { project: 'bank', nics: card('192.0.2.130'), firewall });
  const table = {
    'web db tcp/22 192.0.2.70': 'true: all from project shop',
    'web db tcp/22 2001:db8::7': 'true: all from project shop',
    'web db tcp/22': 'web gets its address by DHCP: say which one it sends as',
    'teller 192.0.2.65 tcp/6001': 'true: tcp 5432,6000-6001 from project bank label role=report',
    'teller db udp/53': 'false: no rule allows it',
    'clerk db tcp/5432': 'false: no rule allows it',
    'clerk db tcp/5432 192.0.2.129': "false: the source is not one of the card's addresses",
    'clerk legacy arp 192.0.2.1': "false: the source is not one of the card's addresses",
    'clerk legacy udp/68': 'false: a guest is no DHCP server',
    '198.51.100.7 db icmp': 'true: icmp from 198.51.100.0/24',
    'db legacy tcp/22': 'true: it has no firewall',
  };
  for (const [question, answer] of Object.entries(table)) expect(await explain(question), question).toBe(answer);
  await api.admin('PATCH /v1/vms/clerk/labels', { set: { role: 'report' } });
  expect(await explain('clerk db tcp/5432')).toMatch(/^true/);
});

it('tells a host of each change that reaches its rules, and resolves nothing in between', async () => {
  const [host, control] = [api.ledger.as({ role: 'host', name: 'h1' }), api.ledger.as({ role: 'control', name: 'control' })];
  let known: string | null = null;
  const poll = async () => {
    const [answer] = await host.readFirewalls([{ vm: 'db', known }]);
    known = answer?.digest ?? known;
    return answer?.firewall.rules.flatMap(({ sources }) => sources);
  };
  expect(await poll()).toContain('192.0.2.130');
  await api.admin('POST /v1/hosts/h2/cordon');
  const select = vi.spyOn(api.ledger.core.state.lookup, 'select');
  expect([await poll(), select.mock.calls]).toEqual([undefined, []]);
  await api.admin('PATCH /v1/vms/clerk/labels', { set: { role: 'desk' } });
  expect(await poll()).not.toContain('192.0.2.130');
  await api.addVm('temp', { project: 'bank', nics: card('192.0.2.131'), firewall, labels: { role: 'report' } });
  expect(await poll()).toContain('192.0.2.131');
  await control.propose([{ kind: 'delete', vm: vmName('temp'), epoch: (await control.readVm(vmName('temp')))!.epoch }]);
  expect(await poll()).not.toContain('192.0.2.131');
  await api.admin('PUT /v1/firewall/rule-sets/office', { allow: ['icmp from 198.51.100.1'] });
  expect(await poll()).toBeUndefined();
  await api.admin('PATCH /v1/projects/shop/network', { ruleSets: ['office'] });
  expect(await poll()).toContain('198.51.100.1');
  await api.admin('PUT /v1/firewall/rule-sets/office', { allow: ['icmp from 198.51.100.2'] });
  expect(await poll()).toContain('198.51.100.2');
});

it('keeps a rule set that is in use, and names the VMs that isolation does not cover', async () => {
  expect(await refusalOf('DELETE /v1/firewall/rule-sets/database')).toContain('the VM db uses database');
  expect((await api.admin('GET /v1/firewall')).body.unfilteredNeighbours).toEqual(['legacy']);
  expect((await api.admin('PATCH /v1/projects/old/network', { isolation: 'on', ranges: ['192.0.2.224/27'] })).body.warnings)
    .toEqual([expect.stringContaining('legacy has no firewall'), expect.stringContaining('outside the ranges')]);
});

it('frees the ranges of a deleted project', async () => {
  for (const project of ['a', 'b']) {
    expect((await api.admin(`POST /v1/projects/${project}`, { ranges: ['203.0.113.0/24'] })).body).toEqual({ changed: true });
    await api.admin(`DELETE /v1/projects/${project}`);
  }
});

it('needs a host that knows firewalls, and one with systemd for a CPU share', () => {
  const obstacle = (fields: object) => hardwareObstacle(
    hardwareNeeds(parseVmRequest({ name: 'a', memory: '1G', image: '/a', ...fields }, 'spec')), { features: ['guest-hardware'], cpuFlags: [] });
  expect([{}, { firewall }, { cpuLimit: '1.15' }, { cpuWeight: 50 }].map(obstacle))
    .toEqual([null, expect.stringContaining('too old for firewalls'), expect.stringContaining('systemd'), expect.stringContaining('systemd')]);
  expect(() => obstacle({ firewall: null })).toThrow(/firewall/);
});
