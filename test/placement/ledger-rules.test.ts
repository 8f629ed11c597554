/** The ledger keeps hard placement rules, whatever hosts the requests have chosen. */
import { describe, expect, it } from 'vitest';
import { hostName, migrationId, requestId, vmName } from '../../contracts/identity.ts';
import { parseVmRequest } from '../../contracts/input/vm-request.ts';
import type { LedgerEvent } from '../../contracts/ownership.ts';
import type { Labels } from '../../contracts/placement/rules.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { mib } from '../../contracts/units.ts';
import { lineProblem } from '../../runners/group/ledger-log/verify.ts';
import { decide } from '../../runners/ownership/decide.ts';
import { parseEvents } from '../../runners/ownership/event-schema.ts';
import { ed25519Checks } from '../../runners/ownership/signing.ts';
import { LedgerState } from '../../runners/ownership/state.ts';
import { asHost, control, joinHost, spec } from '../support/ledger-fixtures.ts';

const shared: VmSpec['disks'] = [{
  name: 'root', format: 'raw', sizeBytes: mib, sourceImage: null,
  volume: { kind: 'shared', name: 'v', server: { name: 's', address: '192.0.2.1', port: 1 } },
}];

function ledgerOf(hosts: Record<string, Labels>) {
  const state = new LedgerState(0);
  const ask = (event: LedgerEvent, proposer = control): string => {
    expect(parseEvents([event])).toEqual([event]);
    const { verdict, change } = decide(state, event,
      { proposer, now: { wallMs: 1, steadyMs: 1 }, checks: ed25519Checks });
    if (change !== null) {
      expect(lineProblem({ version: 1, index: 0, atMs: 1, proposer, event, change }, state)).toBeNull();
      state.apply(change);
    }
    return verdict.accepted ? 'ok' : `${verdict.code}: ${verdict.reason}`;
  };
  for (const [name, labels] of Object.entries(hosts)) {
    ask(joinHost(hostName(name)));
    ask({ kind: 'configure-host', host: hostName(name),
      set: Object.fromEntries(Object.entries(labels).map(([key, value]) => [`label.${key}`, value])) });
  }
  const of = (name: string) => ({ vm: vmName(name), epoch: state.vm(vmName(name))!.entry.epoch });
  const migration = (name: string) => migrationId(vmName(name), requestId(`r${state.index}`));
  return {
    ask, state,
    create: (name: string, host: string, rules: string[] = [], labels: Labels = { app: 'web' }) => ask({
      kind: 'create', vm: vmName(name), host: hostName(host),
      spec: spec({ name: vmName(name), labels, placement: { rules }, disks: shared }) }),
    prepare: (name: string, host: string) => ask({
      kind: 'prepare', ...of(name), migration: migration(name), target: hostName(host),
      postCopyAllowed: false, commitDelegated: true }),
    failover: (name: string, host: string) =>
      ask({ kind: 'failover', ...of(name), to: hostName(host), fenceProof: 'off' }),
    toCloud: (name: string, to: `aws:${string}`) =>
      ask({ kind: 'cloud-open', ...of(name), migration: migration(name), run: 'r1', to, repository: 'hub' }),
  };
}

describe('the ledger', () => {
  it('keeps VMs apart, also from a VM that is on its way and from one without the rule', () => {
    const { create, prepare, failover } = ledgerOf({ h1: {}, h2: {}, h3: {} });
    expect(create('a', 'h1', ['apart app=web'])).toBe('ok');
    expect(create('a', 'h1', ['apart app=web'])).toBe('ok');
    expect(create('b', 'h1')).toBe('preflight/rule: b on h1 would break "apart app=web": a is on h1');
    expect([create('b', 'h2'), prepare('a', 'h3')]).toEqual(['ok', 'ok']);
    for (const host of ['h1', 'h3']) {
      expect(prepare('b', host)).toContain('preflight/rule');
      expect(failover('b', host)).toContain('preflight/rule');
    }
    expect(create('c', 'h1', ['prefer apart app=db'], { app: 'other' })).toBe('ok');
  });

  it('compares racks, and trusts no host without the label', () => {
    const { create } = ledgerOf({ h1: { rack: 'a' }, h2: { rack: 'a' }, h3: {}, h4: { rack: 'b' } });
    expect(create('a', 'h1', ['apart app=web by rack'])).toBe('ok');
    expect(create('b', 'h2')).toContain('a is in rack a');
    expect(create('b', 'h3')).toContain('it has no label rack');
    expect(create('b', 'h4')).toBe('ok');
  });

  it('lets a group leave a cordoned host, and only for one target', () => {
    const { ask, create, prepare } = ledgerOf({ h1: {}, h2: {}, h3: {} });
    expect(create('a', 'h1', ['together app=web'])).toBe('ok');
    expect(create('b', 'h2')).toContain('a is on h1');
    expect(create('b', 'h1')).toBe('ok');
    expect(prepare('a', 'h2')).toContain('b is on h1');
    ask({ kind: 'cordon-host', host: hostName('h1'), cordoned: true });
    expect(prepare('a', 'h2')).toBe('ok');
    expect(prepare('b', 'h3')).toContain('a is on h2');
    expect(prepare('b', 'h2')).toBe('ok');
  });

  it('keeps data in its region, on hosts and in clouds', () => {
    const { create, prepare, toCloud } = ledgerOf({ h1: { region: 'eu-west' }, h2: { region: 'us' } });
    expect(create('a', 'h1', ['on region=eu-*'])).toBe('ok');
    expect(prepare('a', 'h2')).toContain('it has region=us');
    expect(toCloud('a', 'aws:us-east-1')).toContain('it has region=us-east-1');
    expect(toCloud('a', 'aws:eu-west-1')).toBe('ok');
  });

  it('keeps room for a lost host, and gives it to the failover', () => {
    // Each host holds two of these VMs.
    const { create, failover } = ledgerOf({ h1: {}, h2: {} });
    expect([create('a', 'h1', ['spare']), create('b', 'h2')]).toEqual(['ok', 'ok']);
    expect(create('c', 'h2')).toContain('could not take over from h1');
    expect(create('c', 'h1', ['spare'])).toContain('could not take over from h1');
    expect([create('c', 'h1'), failover('a', 'h2')]).toEqual(['ok', 'ok']);
  });

  it('lets operators change labels and rules, but no host', () => {
    const { ask, create, state } = ledgerOf({ h1: {} });
    create('a', 'h1', ['apart app=web']);
    const event = { kind: 'label-vm', vm: vmName('a'), labels: { app: null }, placement: {} } as const;
    expect(ask(event, asHost(hostName('h1')))).toContain('ownership/role');
    expect(ask(event, { role: 'operator', name: 'ann' })).toBe('ok');
    expect(state.vm(vmName('a'))?.entry.spec).toEqual(spec({ name: vmName('a'), disks: shared }));
    expect(create('b', 'h1')).toBe('ok');
  });
});

describe('a spec', () => {
  const parse = (...rules: string[]) =>
    parseVmRequest({ name: 'a', memory: '1GiB', image: '/a', placement: { rules } }, 'spec');

  it.each([
    ['together app=db', 'apart app=db'], ['together app=db', 'apart app=db by rack'],
    ['on region=eu', 'on region=us,asia'], ['on region=eu-1', 'on region!=eu-*'],
  ])('is refused with "%s" and "%s"', (a, b) => {
    expect(() => parse(a, b)).toThrow(`"${a}" contradicts "${b}"`);
    expect(parse(a, `prefer ${b}`).placement?.rules).toHaveLength(2);
  });

  it('may keep VMs in one rack on different hosts, and forgives spaces', () => {
    expect(parse(' together  app = db by rack', 'apart app=db').placement?.rules)
      .toEqual(['together app=db by rack', 'apart app=db']);
    expect(() => parse('away from db')).toThrow('expected a rule such as "apart app=web"');
  });
});
