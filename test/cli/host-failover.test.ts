/** `novacron host failover HOST`. */
import { describe, expect, it } from 'vitest';
import { failureReport } from '../../contracts/failures.ts';
import { defaultHostFailoverPolicy } from '../../contracts/host-failover.ts';
import type { HostFailoverOutcome, HostFailoverRow } from '../../contracts/host-failover.ts';
import { hostName, vmName } from '../../contracts/identity.ts';
import { entryOf, hostOf, novacron, scene } from './fake-world.ts';

const rowOf = (name: string, more: Partial<HostFailoverRow>): HostFailoverRow => ({
  vm: vmName(name), epoch: 3, state: 'running', target: hostName('h2'), startedAtMs: 1_000,
  endedAtMs: 15_000, failure: null, ...more,
});
const started = rowOf('db', {});
const local = rowOf('local', { state: 'needs-host', target: null,
  failure: failureReport('preflight/local-disk', 'local waits for h1') });
const outcomeOf = (more: Partial<HostFailoverOutcome> = {}): HostFailoverOutcome => ({
  version: 1, kind: 'completed', host: hostName('h1'), rows: [started], totalMs: 15_000,
  failure: null, ...more,
});
const entries = ['db', 'web', 'app'].map((name) => entryOf({ vm: vmName(name) }));

describe('host failover', () => {
  it('hands over what was typed, and tells what runs and what waits', async () => {
    const on = scene({
      entries, hosts: [hostOf('h2'), hostOf('h3')],
      failover: outcomeOf({ kind: 'partial', rows: [started, local] }) });
    const { code, stdout, stderr } = await novacron(on, 'host', 'failover', 'h1', '--to', 'h2,h3',
      '--first', 'db', '--after', 'web=db,app=db', '--concurrency', '2', '--fence', 'power is off');
    expect(code).toBe(4);
    expect(on.failovers).toEqual([{ version: 1, host: 'h1', policy: {
      targets: ['h2', 'h3'], first: ['db'], concurrency: 2, fenceProof: 'power is off',
      after: [{ vm: 'web', needs: 'db' }, { vm: 'app', needs: 'db' }] } }]);
    expect(stdout).toMatch(/^1 of 2 VMs run elsewhere, after 15.0 s$/m);
    expect(stdout).toMatch(/^db +runs on h2, after 14.0 s$/m);
    expect(stdout).toMatch(/^local +preflight\/local-disk: local waits for h1$/m);
    expect(stderr).toBe('');
  });

  it('tells what the parts of a VM took, where that is known', async () => {
    const parts = { detectMs: 6_400, decideMs: 7_100, startMs: 800, totalMs: 14_300 };
    const on = scene({ failover: outcomeOf({ rows: [rowOf('db', { parts }), rowOf('web', {})] }) });
    const { stdout } = await novacron(on, 'host', 'failover', 'h1');
    expect(stdout).toMatch(/^db +runs on h2, 14.3 s after .*: detect 6.4 s, decide 7.1 s, start 800 ms$/m);
    expect(stdout).toMatch(/^web +runs on h2, after 14.0 s$/m);
    expect((await novacron(on, 'host', 'failover', 'h1', '--json')).last).toMatchObject({
      vms: [{ vm: 'db', parts }, { vm: 'web' }] });
  });

  it('tells each VM once while it is watched, and that it has joined', async () => {
    const on = scene({
      failover: outcomeOf(), failovers: [], failoverLooks: 3 });
    const asked = ['host', 'failover', 'h1', '--watch', '--json'];
    const first = await novacron(on, ...asked);
    expect(first).toMatchObject({ code: 0, stderr: 'db runs on h2, after 14.0 s\n' });
    expect(first.last).toMatchObject({ outcome: 'completed', workflowId: 'failover-host/h1',
      vms: [{ vm: 'db', state: 'running', target: 'h2' }] });
    expect(on.failovers[0]?.policy).toEqual(defaultHostFailoverPolicy);
    expect((await novacron(on, ...asked)).stderr).toMatch(/^joined the running failover of h1/);
  });

  it.each<[Partial<HostFailoverOutcome>, number, RegExp]>([
    [{ rows: [] }, 0, /^no VM to restart from h1$/m],
    [{ rows: [], kind: 'failed', failure: failureReport('host/alive', 'h1, 0.4 s ago') }, 3,
      /^The host is still reachable.*h1, 0.4 s ago$/m],
  ])('ends as %j with %i', async (more, code, words) => {
    const seen = await novacron(scene({ failover: outcomeOf(more) }), 'host', 'failover', 'h1');
    expect(seen.code).toBe(code);
    expect(seen.stdout).toMatch(words);
  });

  it.each([
    [['--after', 'web'], 2], [['--after', 'web=db=app'], 2], [['--concurrency', '0'], 2],
    [['--first', 'nobody'], 3], [['--after', 'web=bd'], 3], [['--to', 'h2,h9'], 3],
  ])('refuses %j before anything is started', async (words, code) => {
    const on = scene({ entries });
    expect((await novacron(on, 'host', 'failover', 'h1', ...words)).code).toBe(code);
    expect(on.failovers).toEqual([]);
  });

  it('goes on without its watcher', async () => {
    const on = scene({ interruptedWait: 2 });
    const { code, stdout } = await novacron(on, 'host', 'failover', 'h1');
    expect(code).toBe(130);
    expect(stdout).toMatch(/continues; watch it with: novacron host failover h1 --watch/);
  });
});
