/** Segments and advertised addresses in real network namespaces; with guests and VLANs in test/long. */
import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';
import { describeInLab } from '../support/lab-needs.ts';

const script = fileURLToPath(new URL('./segments-scenario.ts', import.meta.url));
const scenario = (name: string): unknown =>
  JSON.parse(execFileSync('unshare', ['--net', process.execPath, script, name], { encoding: 'utf8' }));

describeInLab('the networks of a host', () => {
  it('puts each tap on its own bridge, and none on a VLAN that the bridge would not enforce', () => {
    expect(scenario('bridges')).toEqual({
      a: ['nva'], b: ['nvb'], unfiltered: expect.stringMatching(/VLAN 20 needs VLAN filtering on br-a/) });
  });

  it('never advertises a wildcard', () => {
    expect(scenario('wildcard')).toEqual({
      only: '198.18.0.11', routed: '198.18.2.11', ambiguous: expect.stringMatching(/set advertiseAddress/) });
  });
});
