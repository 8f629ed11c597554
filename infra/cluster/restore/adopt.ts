/** `novacron init --adopt`: a new cluster whose ledger takes its VMs from the hosts that join. */
import { join } from 'node:path';
import { createAuthority } from '../../../lib/pki/certificates.ts';
import { settleDatabase } from '../database/programs.ts';
import { begin, checkControlPlane, chooseFounder, machineOf } from '../setup.ts';
import type { InitFlags } from '../setup.ts';
import { storeCredentials } from '../temporal-setup.ts';
import { checkWebFlags } from '../web-access.ts';
import { requireOwnLedgerGone } from './old-cluster.ts';
import { hostChoices, prepareLedger, rebuild } from './rebuild.ts';
import type { Prepared, Rebuilt, Report } from './rebuild.ts';
import { placeState } from './unpacked.ts';

async function prepare(
  { layout, known }: ReturnType<typeof begin>, flags: InitFlags, report: Report, scratch: string,
): Promise<Prepared> {
  const founder = chooseFounder(flags);
  checkWebFlags(flags, founder.api);
  await requireOwnLedgerGone(layout);
  const host = await hostChoices(layout, known, flags, report);
  const machine = settleDatabase(machineOf(layout, host, founder), report);
  const dir = join(scratch, 'authority');
  await createAuthority({ dir, nowMs: Date.now() });
  await storeCredentials(dir, flags);
  await checkControlPlane(machine, dir, report);
  await prepareLedger(layout, scratch, '--empty');
  return {
    machine, isForeignHost: true,
    findings: {
      lostHost: null, hosts: [], heardHosts: [], hasMoved: true, controlMachines: [],
      lastControlId: 0,
    },
    place: async () => {
      await placeState(layout, 'authority', dir);
      await placeState(layout, 'ledger', join(scratch, 'ledger'));
    },
  };
}

export async function adoptCluster(flags: InitFlags, report: Report): Promise<Rebuilt> {
  const { name, uidBase, dir, systemd } = flags;
  // The old cluster's choices do not bind the new one.
  const found = begin({ name, uidBase, dir, systemd });
  return rebuild(found, flags, report, {
    command: 'init --adopt', complete: async () => ({}),
    prepare: (scratch) => prepare(found, flags, report, scratch),
  });
}
