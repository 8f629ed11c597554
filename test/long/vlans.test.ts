/** VLAN segments under the runner's unit. It boots Debian's kernel, as many test machines cannot filter VLANs. */
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { buildMsMax } from '../../lab/machines/cached-folder.ts';
import { missingForNestedHost, runOnNestedHost } from '../support/kvm/nested-host.ts';
import { describeWith, missingPrograms } from '../support/lab-needs.ts';

const script = join(import.meta.dirname, '../support/kvm/probe-vlans.ts');
const hostMsMax = 600_000;

describeWith('segments on one bridge', [...missingForNestedHost(), ...missingPrograms('busybox')], () => {
  it('are kept apart by their VLANs', async () => {
    const [result = 'null'] = /\{"office".*\}/.exec(await runOnNestedHost(script, hostMsMax)) ?? [];
    expect(JSON.parse(result)).toEqual({
      office: true, dmz: false, untagged: false, leftOver: '', tap: [{ vlan: 20, flags: ['PVID', 'Egress Untagged'] }] });
  }, buildMsMax + hostMsMax);
});
