/** Whom a failed probe blames, with real firewalls. A namespace behind a bridge stands for the guest. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { runCommand } from '../../../../lab/command.ts';
import { commandIn } from '../../../../lab/processes.ts';
import { describeWith, missingPrograms, missingRoot } from '../../../support/lab-needs.ts';

const [host, guest] = [`novacron-path-h${process.pid}`, `novacron-path-g${process.pid}`];
const [v4, v6] = ['198.18.1.10', '2001:db8::10'];
const service = `require('node:http').createServer(({ url, socket }, response) => {
  if (url === '/closes') socket.destroy();
  else if (url !== '/hangs') response.writeHead(url === '/' ? 200 : 503).end();
}).listen(80, () => console.log('ready'))`;

describeWith('a failed probe', [...missingRoot(), ...missingPrograms('nft')], () => {
  let server: ChildProcess | undefined;
  const ip = (namespace: string, ...lines: string[]) => runCommand(['ip', '-n', namespace, '-batch', '-'], { input: `${lines.join('\n')}\n` });
  const nft = (namespace: string, text: string) => runCommand(commandIn(namespace, ['nft', text]));
  const addRule = async (namespace: string, family: string, hook: string, rule: string): Promise<void> => {
    await nft(namespace, `table ${family} site { chain site { type ${hook} priority 0; ${rule}; }; }`);
    onTestFinished(async () => void await nft(namespace, `delete table ${family} site`));
  };
  const probe = async (check: object): Promise<{ kind: string; detail?: string }> => JSON.parse(await runCommand(
    commandIn(host, [process.execPath, `${import.meta.dirname}/path-prober.ts`, JSON.stringify({ address: v4, ...check })])));
  const hang = () => addRule(guest, 'netdev', 'filter hook egress device eth0', 'drop');

  beforeAll(async () => {
    for (const namespace of [host, guest]) await runCommand(['ip', 'netns', 'add', namespace]);
    await ip(host, 'link set lo up', 'link add br0 type bridge', `link add tap0 type veth peer eth0 netns ${guest}`,
      'link set tap0 master br0 up', 'link set br0 up',
      ...[3, 4].flatMap((last) => [`address add 198.18.1.${last}/24 dev br0`, `address add 2001:db8::${last}/64 dev br0 nodad`]));
    await ip(guest, 'link set eth0 address 52:54:00:00:00:01 up', `address add ${v4}/24 dev eth0`, `address add ${v6}/64 dev eth0 nodad`);
    const [program, ...words] = commandIn(guest, [process.execPath, '-e', service]);
    server = spawn(program!, words, { stdio: ['ignore', 'pipe', 'inherit'] });
    await once(server.stdout!, 'data');
  });
  afterAll(async () => {
    server?.kill();
    for (const namespace of [host, guest]) await runCommand(['ip', 'netns', 'delete', namespace]);
  });

  it.for([
    [{ http: {} }, { kind: 'passed' }], [{ tcp: 81 }, { answer: 'end' }], [{ tcp: 81, address: v6 }, { answer: 'end' }],
    [{ http: { path: '/busy' } }, { answer: 'data' }], [{ http: { path: '/closes' } }, { answer: 'end' }], [{ http: { path: '/hangs' } }, { answer: 'stall' }],
  ] as const)('takes the guest\'s own answer to %j', async ([check, result]) => {
    expect(await probe(check)).toMatchObject(result);
  });

  it.for([v4, v6])('blames a guest at %s that sends nothing', async (address) => {
    await hang();
    expect(await probe({ tcp: 80, address })).toEqual({ kind: 'silent', detail: 'no answer' });
  });

  // The kernel takes a solicitation's source from whichever packet waits for the address.
  it.for([
    ['come from another of the host\'s addresses', 'ip6 saddr set 2001:db8::4', 'silent'],
    ['are only for another machine', 'ip6 saddr set 2001:db8::3 ip6 daddr set ff02::1:ff00:11', 'unknown'],
  ] as const)('judges a quiet guest if the neighbour solicitations %s', async ([, change, kind]) => {
    await addRule(host, 'bridge', 'filter hook output', `icmpv6 type nd-neighbor-solicit ${change}`);
    await hang();
    expect(await probe({ tcp: 80, address: v6 })).toMatchObject({ kind });
  });

  const [ours, toUs] = ['ip saddr 198.18.1.3 tcp dport 80', 'ip daddr 198.18.1.3 tcp sport 80'];
  it.for([
    ['inet', 'filter hook output', `${ours} reject`], ['inet', 'filter hook output', `${ours} reject with tcp reset`],
    ['inet', 'filter hook output', `${ours} reject with icmp type admin-prohibited`], ['inet', 'filter hook output', `${ours} drop`],
    ['inet', 'filter hook output', `${ours} tcp flags & psh != 0 reject with tcp reset`], ['inet', 'filter hook output', `${ours} tcp flags & psh != 0 drop`],
    ['inet', 'filter hook input', `${toUs} reject`], ['inet', 'filter hook input', `${toUs} tcp flags & psh != 0 drop`],
    ['ip', 'nat hook output', `${ours} redirect to :3128`], ['ip', 'nat hook output', `${ours} redirect to :3129`],
    ['bridge', 'filter hook output', 'drop'], ['arp', 'filter hook output', 'drop'],
  ] as const)('blames no guest for the host\'s rule: %s, %s, %s', async ([family, hook, rule]) => {
    await addRule(host, family, hook, rule);
    expect(await probe({ http: {} })).toMatchObject({ kind: 'unknown' });
  });

  it('blames no quiet guest that a static neighbour entry keeps from being asked', async () => {
    await ip(host, `neighbour replace ${v4} lladdr 52:54:00:00:00:01 dev br0 nud permanent`);
    onTestFinished(async () => void await ip(host, `neighbour delete ${v4} dev br0`));
    await hang();
    expect(await probe({ tcp: 80 })).toMatchObject({ kind: 'unknown' });
  });

  it('blames no guest for a rejection over IPv6, and leaves no table behind', async () => {
    await nft(host, 'add table bridge novacron_probe_left');
    await addRule(host, 'inet', 'filter hook output', 'ip6 saddr 2001:db8::3 tcp dport 80 reject with tcp reset');
    expect(await probe({ tcp: 80, address: v6 })).toEqual({ kind: 'unknown', detail: 'the connection is refused, but that is not the guest\'s answer' });
    expect(await nft(host, 'list tables')).not.toContain('probe');
  });
});
