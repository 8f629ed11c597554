/** A cluster with test clouds whose VMs do not boot, and VMs that another site has handed over. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { CloudProvider } from '../../contracts/cloud/config.ts';
import { vmName } from '../../contracts/identity.ts';
import { branchName } from '../../contracts/recovery/repository.ts';
import { mib } from '../../contracts/units.ts';
import type { TestCloud } from '../../lab/cloud/test-cloud.ts';
import { connectLabLedger } from '../../lab/compose.ts';
import { CloudStage, repository } from '../../lab/scenarios/cloud/stage.ts';
import { openRepository } from '../../lib/repository/registry.ts';
import { spec } from './ledger-fixtures.ts';

export const diskBytes = 8 * mib;

export const raiseWithoutGuests = (providers: readonly CloudProvider[]): Promise<CloudStage> =>
  CloudStage.raise(providers, undefined, { boots: false, banner: 'login:' });

/** Adds a point with so many new bytes at the start of the VM's disk, and returns them. */
export async function addPoint({ lab, services }: CloudStage, vm: string, length = 4_096): Promise<Buffer> {
  const ledger = connectLabLedger(lab, services);
  const store = await openRepository({ ledger, payloadKeysPath: services.payloadKeysPath }, repository)
    .finally(() => ledger.close());
  const opened = await store.openWriter(
    { vm, branch: branchName(1, 'a'), epoch: 1, details: { released: true }, spoolDirectory: lab.directories.data });
  if (opened.outcome !== 'accepted') throw new Error(`the branch of ${vm} is ${opened.outcome}`);
  const data = randomBytes(length);
  await opened.writer.write({ disk: 'root', sizeBytes: diskBytes, offset: 0, data });
  await opened.writer.commit({
    capturedAtMs: Date.now(), consistency: 'crash', details: { vmCreatedAtMs: 1 },
    spec: spec({
      name: vmName(vm), boot: { kind: 'disk', firmware: 'bios', cloudInitUserData: null },
      disks: [{ ...spec().disks[0]!, sizeBytes: diskBytes }],
    }),
  });
  await opened.writer.close();
  return data;
}

/** Returns the path of a plan that is named after its first VM. */
export function writePlan({ lab }: CloudStage, cloud: string, vms: readonly string[], ofEach = {}): string {
  const path = join(lab.directories.data, `${vms[0]}.yaml`);
  writeFileSync(path, JSON.stringify({
    name: vms[0], repository, clouds: [cloud],
    vms: vms.map((name) => ({ name, guest: 'trust', checks: [{ console: 'login:' }], ...ofEach })),
  }));
  return path;
}

/** Leaves no capacity for the first type that is launched. The result collects the types asked for. */
export function exhaustFirstType({ faults }: TestCloud): Set<string> {
  const asked = new Set<string>();
  faults.onRequest = (_, { body }) => {
    const text = body.toString('latin1', 0, 65_536);
    const type = /(?:\bInstanceType=|"vmSize":"|machineTypes\/)([\w.-]+)/.exec(text)?.[1];
    if (type !== undefined && !text.includes('DryRun=true')) faults.hasCapacity = type !== [...asked.add(type)][0];
    return undefined;
  };
  return asked;
}
