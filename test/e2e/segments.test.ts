/** Segments and advertised addresses in real network namespaces; with guests in test/long. */
import { execFileSync, spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';
import { describeInLab } from '../support/lab-needs.ts';

const script = fileURLToPath(new URL('./segments-scenario.ts', import.meta.url));
const scenario = (name: string): unknown =>
  JSON.parse(execFileSync('unshare', ['--net', process.execPath, script, name], { encoding: 'utf8' }));

const lacksVlans = spawnSync('unshare',
  ['--net', 'ip', 'link', 'add', 'br0', 'type', 'bridge', 'vlan_filtering', '1']).status !== 0;
if (lacksVlans) console.warn('the VLAN test is skipped: this kernel has no bridge VLAN filtering');

describeInLab('the networks of a host', () => {
  it('puts each tap on its own bridge, and none on a VLAN that the bridge would not enforce', () => {
    expect(scenario('bridges')).toEqual({
      a: ['nva'], b: ['nvb'], unfiltered: expect.stringMatching(/VLAN 20 needs VLAN filtering on br-a/) });
  });

  it.skipIf(lacksVlans)('keeps two VLANs of one bridge apart', () => {
    expect(scenario('vlans')).toEqual({ office: true, dmz: false, untagged: false, leftOver: '',
      tap: [{ vlan: 20, flags: ['PVID', 'Egress Untagged'] }] });
  });

  it('never advertises a wildcard', () => {
    expect(scenario('wildcard')).toEqual({
      only: '198.18.0.11', routed: '198.18.2.11', ambiguous: expect.stringMatching(/set advertiseAddress/) });
  });
});
