/** The spec's `health`, the runner's probes and verdicts, and what the ledger makes of them. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { editedRequest } from '../../contracts/guest/edit.ts';
import { hardwareNeeds } from '../../contracts/guest/hardware.ts';
import { restartReasons } from '../../contracts/guest/spec-versions.ts';
import { healthField } from '../../contracts/health/policy.ts';
import { parseVmRequest } from '../../contracts/input/vm-request.ts';
import type { HostView, VmEntry } from '../../contracts/ownership.ts';
import { independentSpec } from '../../contracts/recovery/restore.ts';
import { HealthMonitor } from '../../runners/host/guest-health/health-monitor.ts';
import { findPath, probeNetwork } from '../../runners/host/guest-health/network-probe.ts';
import { pathDoubt } from '../../runners/host/guest-health/path-test.ts';
import { bootVerdict, verdictAfter, type Round } from '../../runners/host/guest-health/verdict.ts';
import { HealthBoard } from '../../runners/ledger/health-board.ts';
import { spec } from '../cli/fake-world.ts';

const policy = healthField.parse({ checks: [{ tcp: 22 }], startDelay: '1min' });
const nic = { name: 'eth0', macAddress: '52:54:00:00:00:01', segment: 'lab', address: '198.18.1.10/24' };
const entry = { vm: 'db', owner: 'h1', phase: 'owned', desired: 'running', epoch: 1, lastStarted: 1, startedBy: 'a',
  spec: { ...spec, nics: [nic], health: policy } } as unknown as VmEntry;

describe('health in a spec', () => {
  const parse = (health: unknown, rest = {}) => () =>
    parseVmRequest({ name: 'db', memory: '1G', image: '/a', nics: [{ address: nic.address }], health, ...rest }, 'spec');

  it.each([
    [{ checks: [] }, {}, 'health.checks'], [true, {}, 'a group of keys'], [{ checks: [{ console: 'x' }] }, {}, 'console'],
    [{ checks: [{ agent: true }] }, {}, 'guestAgent'], [{ checks: [{ tcp: 22 }] }, { nics: [{}] }, 'static address'],
    [{ checks: [{ tcp: 22 }], interval: 5 }, {}, 'interval'], [{ checks: [{ tcp: 22 }], runbook: ['reset', 'reset'] }, {}, 'different'],
    [{ checks: [{ tcp: 22 }], recover: 'automatic' }, {}, 'failover: automatic'],
  ])('refuses %j', (health, rest, text) => {
    expect(parse(health, rest)).toThrow(text);
  });

  it('can be edited without a restart, keeps a VM from older runners, and does not pass to a copy', () => {
    const { health } = editedRequest(entry.spec, { 'health.interval': '10s' });
    expect(health).toEqual({ ...policy, interval: 10_000 });
    expect(editedRequest(entry.spec, { health: null }).health).toBeUndefined();
    expect(restartReasons(entry.spec, { ...entry.spec, health })).toEqual([]);
    expect(hardwareNeeds(entry.spec)).toContain('guest-health');
    expect(independentSpec(entry.spec)).not.toHaveProperty('health');
  });
});

describe('verdicts', () => {
  const rounds: Record<string, Round> = { p: { kind: 'passed' }, f: { kind: 'failed', detail: '' }, u: { kind: 'unknown', detail: '' } };
  const statesAfter = (text: string): string => {
    let verdict = bootVerdict(0);
    return text.split('').map((letter, at) => {
      verdict = verdictAfter(verdict, rounds[letter]!, policy, at * 10_000);
      return { healthy: 'h', unhealthy: 'X', starting: 's', unknown: '?' }[verdict.state];
    }).join('');
  };

  it.each([
    ['a hang', 'pffff', 'hhhXX'], ['a check that flaps', 'pffpffpffp', 'hhhhhhhhhh'], ['a slow boot', 'ffffffp', 'ssssssh'],
    ['a boot that never ends', 'fffffffff', 'ssssssssX'], ['a doubt between failures', 'pffuff', 'hhh???'],
  ])('follow %s', (_, given, expected) => {
    expect(statesAfter(given)).toBe(expected);
  });

  it('blame the guest only if the probe has reached it', () => {
    const hung = { isResolving: true, isAddressTaken: false, hasGuestSent: false, seen: ['call'] } as const;
    expect([pathDoubt(null, hung), pathDoubt('end', { ...hung, seen: ['call', 'end'] })]).toEqual([null, null]);
    for (const change of [{ isResolving: false }, { hasGuestSent: true }, { isAddressTaken: true }, { seen: [] }]) {
      expect(pathDoubt(null, { ...hung, ...change })).not.toBeNull();
    }
    for (const answer of ['end', 'data', 'stall'] as const) expect(pathDoubt(answer, { ...hung, hasGuestSent: true })).not.toBeNull();
  });

  it('need a confirmation, begin again with a new VMM, and end with the VM', async () => {
    const quick = { ...entry, spec: { ...entry.spec, health: { ...policy, interval: 20, startDelay: 0 } } };
    const world = { entries: [quick], confirmation: rounds['u']! };
    const monitor = new HealthMonitor({ host: entry.owner!, entries: () => world.entries, log: { info: () => undefined, warn: () => undefined },
      checks: { run: async () => rounds['f']!, confirm: async () => world.confirmation } });
    monitor.start();
    onTestFinished(() => monitor.close());
    const rows = () => expect.poll(() => monitor.rows(), { timeout: 15_000 });
    await rows().toMatchObject([{ state: 'unknown' }]);
    expect(await monitor.failsNow(quick)).toBe(false);
    const rebooted = { ...quick, startedBy: 'b' } as VmEntry;
    Object.assign(world, { entries: [rebooted], confirmation: rounds['f'] });
    await rows().toMatchObject([{ state: 'unhealthy', incarnation: 'b', hasPassed: false }]);
    expect([await monitor.failsNow(quick), await monitor.failsNow(rebooted)]).toEqual([false, true]);
    world.confirmation = rounds['p']!;
    expect(await monitor.failsNow(rebooted)).toBe(false);
    world.entries = [];
    await rows().toEqual([]);
  });
});

describe('probes', () => {
  it('go only to a neighbour on the guest\'s own segment', () => {
    const own = (cidr: string) => [{ address: cidr.split('/')[0], cidr }];
    const network = { bridges: { lab: { bridge: 'br0' } }, interfaces: { br0: own('198.18.1.3/24'), mgmt: own('198.18.0.11/24') } } as never;
    const pathTo = (address?: string) => findPath({ tcp: 22, address }, [nic], network);
    expect(pathTo()).toMatchObject({ address: '198.18.1.10', localAddress: '198.18.1.3' });
    expect(['198.18.1.3', '198.18.0.1', '2001:db8::1'].map((one) => typeof pathTo(one))).toEqual(['string', 'string', 'string']);
  });

  it('ignore the zone of an IPv6 address', () => {
    const network = { bridges: { lab: { bridge: 'br0' } }, interfaces: { br0: [{ address: '2001:db8::3', cidr: '2001:db8::3/64' }] } } as never;
    const pathTo = (address: string) => findPath({ tcp: 22, address }, [nic], network);
    expect(pathTo('2001:db8::10%eth0')).toMatchObject({ address: '2001:db8::10', bridge: 'br0' });
    expect([pathTo('2001:db8::3%br0'), pathTo('fe80::1%br0')].map((path) => typeof path)).toEqual(['string', 'string']);
  });

  it('tell each kind of answer', async () => {
    const server = createServer(({ url, socket }, response) => {
      if (url === '/split') response.write('rea', () => setTimeout(() => response.end('dy'), 20));
      else if (url === '/stalls') response.write('x');
      else if (url === '/garbage') socket.end('no HTTP');
      else if (url !== '/hangs') response.writeHead(url === '/' ? 200 : 503).end('starting');
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    const probe = async (check: object, timeoutMs = 10_000) => Object.values(await probeNetwork(
      healthField.parse({ checks: [check] }).checks[0]!, { address: '127.0.0.1', localAddress: '127.0.0.1' }, timeoutMs)).join(': ');
    const page = (path: string, timeoutMs?: number) => probe({ http: { port, path, contains: 'ready' } }, timeoutMs);
    expect(await Promise.all([probe({ tcp: port }), page('/split'), page('/'), page('/busy'), page('/garbage'), page('/hangs', 2_000), page('/stalls', 2_000)]))
      .toEqual(['passed', 'passed', 'answered: status 200, without the expected text: data', 'answered: status 503: data',
        'answered: no valid response: data', 'answered: no response in time: stall', 'answered: no response in time: data']);
    server.closeAllConnections();
    await once(server.close(), 'close');
    expect(await probe({ tcp: port })).toBe('answered: the connection is refused: end');
  });
});

it('counts a verdict as unknown once it is stale, or of another VMM or spec', () => {
  const board = new HealthBoard();
  const at = (ms: number) => ({ steadyMs: ms, wallMs: 1_000_000 + ms }) as never;
  const host = { facts: { features: [] }, silentForMs: 0 } as unknown as HostView;
  board.take({ vm: 'db', incarnation: 'a', specVersion: 1, state: 'unhealthy', detail: '', ageMs: 5, failingForMs: 50, hasPassed: true }, entry, at(0));
  expect(board.reportOf(entry, host, at(1_000))).toMatchObject({ state: 'unhealthy', failingSinceMs: 999_950 });
  expect([
    board.reportOf(entry, host, at(9_000)), board.reportOf({ ...entry, startedBy: 'b' } as VmEntry, host, at(0)),
    board.reportOf({ ...entry, specVersion: 2 }, host, at(0)), board.reportOf(entry, { ...host, silentForMs: 21_000 }, at(0)),
  ].map(({ state }) => state)).toEqual(['unknown', 'unknown', 'unknown', 'unknown']);
});
