/** `novacron site …`, and what `vm create` tells other sites. */
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { firstEpochOf } from '../../contracts/epoch.ts';
import { failureReport } from '../../contracts/failures.ts';
import type { RecoveryRow } from '../../contracts/sites/reprotection.ts';
import type { FailoverOutcome } from '../../contracts/host-failover.ts';
import { hostName, vmName } from '../../contracts/identity.ts';
import type { SiteName, SiteVm } from '../../contracts/identity.ts';
import { entryOf, novacron, scene } from './fake-world.ts';

const specFile = fileURLToPath(new URL('../input/cases/spec-shared.json', import.meta.url));
const away = entryOf({ owner: null });

describe('site', () => {
  it('shows who votes, who is trusted, and what becomes of a liar', async () => {
    const honest = { hasVote: true, isLiar: false, standing: 'trusted', score: 1, offences: [] } as const;
    const lying = { hasVote: true, isLiar: true, standing: 'quarantined', score: 0,
      offences: ['equivocation'] } as const;
    const on = scene({ sites: {
      version: 1, self: 'a' as SiteName, primary: 'b' as SiteName, sequence: 17, isChanging: false,
      members: [{ ...honest, name: 'a' as SiteName }, { ...honest, name: 'b' as SiteName },
        { ...honest, name: 'c' as SiteName, standing: 'suspect', score: 0.412, offences: ['slow'] },
        { ...lying, name: 'd' as SiteName }],
    } });
    const { code, stdout } = await novacron(on, 'site', 'status');
    expect(code).toBe(0);
    expect(stdout).toMatch(/^a +yes +this site +-\nb +yes +trusted +-\nc +yes +suspect \(0\.41\) +slow$/m);
    expect(stdout).toMatch(/^d +yes +proven Byzantine +equivocation\nevent 17; b is primary\nd keeps its vote/m);
    expect((await novacron(on, 'site', 'status', '--json')).last).toMatchObject({ self: 'a', sequence: 17 });
    expect((await novacron(scene(), 'site', 'status')).code).toBe(2);
  });

  it('expects a VM of another site, with a spec of its own', async () => {
    const on = scene({ entries: [] });
    const { code, stdout } = await novacron(on, 'site', 'expect', 'a/web', '--spec', specFile);
    expect([code, stdout]).toEqual([0, expect.stringMatching(/take a\/web over, as db/)]);
    expect(on.proposals).toMatchObject([
      { kind: 'expect', vm: 'db', of: 'a/web', spec: { name: 'db', failover: 'automatic' } }]);
    expect((await novacron(on, 'site', 'expect', 'web', '--spec', specFile)).code).toBe(2);
    expect(on.proposals).toHaveLength(1);
  });

  it('forgets one that is elsewhere, and no other', async () => {
    const on = scene({ entries: [away] });
    expect((await novacron(on, 'vm', 'list')).stdout).toMatch(/^db +elsewhere +- /m);
    expect((await novacron(on, 'why', 'db')).stdout).toMatch(/another site has db/);
    const back = scene({ entries: [entryOf({ epoch: firstEpochOf(4), lastStarted: firstEpochOf(4) })] });
    expect((await novacron(back, 'why', 'db')).stdout).toMatch(/runs there, epoch 4\.1$/m);
    expect((await novacron(on, 'site', 'forget', 'db')).code).toBe(0);
    expect(on.proposals).toEqual([{ kind: 'delete', vm: 'db', epoch: 3 }]);
    const here = scene();
    expect((await novacron(here, 'site', 'forget', 'db')).code).toBe(3);
    expect(here.proposals).toEqual([]);
  });

  it('tells that a VM stands while its own site has no lease', async () => {
    const entry = entryOf({ site: { vm: 'a/db' as SiteVm, epoch: 4 } });
    const whyAfter = async (ageMs: number) => {
      const proof = { version: 1, entry, digest: '', index: 1, line: 1, tenure: null, group: null,
        lease: { ageMs, outAfterMs: 13_120 } } as const;
      return (await novacron(scene({ entries: [entry], proof }), 'why', 'db')).stdout;
    };
    expect(await whyAfter(40_000)).toMatch(/db is paused on h1.*[^]*waits.*a lease of this site/);
    expect(await whyAfter(2_000)).toMatch(/db belongs to h1 and runs there/);
  });

  it('fails over what another site had', async () => {
    const failover: FailoverOutcome = {
      version: 1, kind: 'completed', totalMs: 9_000, failure: null, rows: [{
        vm: vmName('db'), epoch: 3, state: 'running', target: hostName('h2'), startedAtMs: 1_000,
        endedAtMs: 8_000, failure: null }],
    };
    const on = scene({ entries: [away], failover });
    const asked = ['site', 'failover', 'a', '--first', 'db'];
    expect(await novacron(on, ...asked)).toMatchObject({
      code: 0, stdout: expect.stringMatching(/^1 of 1 VMs run elsewhere/m) });
    expect((await novacron(on, ...asked, '--json')).last).toMatchObject({
      site: 'a', workflowId: 'failover-site/a' });
    expect(on.failovers[0]).toMatchObject({ site: 'a', offeredOnly: false, policy: { first: ['db'], fenceProof: null } });
    expect((await novacron(on, 'site', 'failover', 'a', '--fence', 'it is off')).code).toBe(2);
    await novacron(on, 'site', 'failover', 'a', '--offered');
    expect(on.failovers.at(-1)).toMatchObject({ site: 'a', offeredOnly: true });
  });

  it('gives VMs back, and tells which ones it could not stop', async () => {
    const failure = failureReport('host/unreachable', 'h1');
    const on = scene({ failback: { version: 1, failure: null, rows: [
      { vm: vmName('db'), failure: null }, { vm: vmName('web'), failure }] } });
    const { code, stdout } = await novacron(on, 'site', 'failback', 'a', '--grace', '5s');
    expect(code).toBe(6);
    expect(on.failbacks).toEqual([{ version: 1, site: 'a', graceMs: 5_000 }]);
    expect(stdout).toMatch(/^db +stopped; a may start it\nweb +host\/unreachable: h1$/m);
  });

  it('is told of a new VM that may go there', async () => {
    const on = scene({ lifecycle: { version: 1, kind: 'completed', vm: vmName('db'),
      host: hostName('h1'), runState: 'running', epoch: 1, incarnation: null } });
    await novacron(on, 'vm', 'create', '--spec', specFile, '--host', 'h1', '--recovery', 'b,c');
    expect(on.lifecycleRequests).toMatchObject([{ input: { recovery: ['b', 'c'] } }]);
  });

  it('names recovery sites for a VM, and says what they wait for', async () => {
    const rows = [{ site: 'b', standby: 'ready' }, { site: 'c', standby: null }] as unknown as RecoveryRow[];
    const on = scene({ reprotection: { version: 1, vm: vmName('db'), rows, failure: null } });
    const { code, stdout } = await novacron(on, 'vm', 'reprotect', 'db', '--recovery', 'b,c', '--wait', '5s');
    expect([code, stdout]).toEqual([4, expect.stringMatching(/^b can take it over\nwaits for c: .*site expect/m)]);
    await novacron(on, 'vm', 'reprotect', 'db');
    on.reprotection = { ...on.reprotection!, rows: [] };
    expect(await novacron(on, 'vm', 'reprotect', 'db', '--alone')).toMatchObject({
      code: 0, stdout: expect.stringMatching(/only this site knows db/) });
    expect(on.reprotections.map(({ recovery, waitMs }) => [recovery, waitMs]))
      .toEqual([[['b', 'c'], 5_000], [null, 60_000], [[], 60_000]]);
    expect((await novacron(on, 'vm', 'reprotect', 'db', '--alone', '--recovery', 'b')).code).toBe(2);
  });
});
