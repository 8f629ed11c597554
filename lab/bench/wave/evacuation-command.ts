/** `npm run bench -- evacuate`: the time for each VM when a host with few or many is drained. */
import type { Client } from '@temporalio/client';
import type { Command } from 'commander';
import { evacuationOutcome, startEvacuation } from '../../../client/temporal/evacuation.ts';
import { runLifecycle } from '../../../client/temporal/lifecycle.ts';
import { defaultEvacuationPolicy } from '../../../contracts/evacuation.ts';
import type { EvacuationOutcome } from '../../../contracts/evacuation.ts';
import { hostName, requestId, vmName } from '../../../contracts/identity.ts';
import type { HostName } from '../../../contracts/identity.ts';
import { migrationSearchAttributes } from '../../../contracts/migration.ts';
import { mib } from '../../../contracts/units.ts';
import { composeLab, connectLabTemporal } from '../../compose.ts';
import type { WitnessStatus } from '../../client/witness-line.ts';
import { specOf } from '../engines/direct.ts';
import { meetGuest } from '../measure.ts';
import { guestOrder } from '../migrate-series.ts';
import { count, listOf, withSurroundings } from '../options.ts';
import { inLab, openOutput, reportLogs } from '../surroundings.ts';
import type { Surroundings } from '../surroundings.ts';

interface EvacuateFlags {
  readonly guests: number[];
  readonly runs: number;
  readonly qemu: string;
  readonly guest: string;
  readonly json: boolean;
  readonly out?: string;
}

const smallGuest = {
  memoryBytes: 128 * mib, vcpuCount: 1, dataBytes: mib, compressible: false,
  load: { dirtyBytesPerSecond: 0, workingSetBytes: mib, order: 'random', pages: 'full' },
} as const;

/** An evacuation retries a failed migration, so its outcome does not show them all. */
const failedMigrations =
  `WorkflowType = "migrateVm" AND ${migrationSearchAttributes.outcome} IN ("failed", "damaged")`;

async function checkGuest({ lab, image }: Surroundings, index: number): Promise<WitnessStatus> {
  const [address = ''] = guestOrder(smallGuest, image, index).address.split('/');
  const outside = await meetGuest(lab, address);
  return await outside.witness({ op: 'verify' }).finally(() => outside.close());
}

/** Returns the guest's boot id. */
async function addGuest(
  surroundings: Surroundings, client: Client, index: number, host: HostName,
): Promise<string> {
  const { image } = surroundings;
  const vm = vmName(`guest-${index}`);
  const spec = specOf({ vm, guest: guestOrder(smallGuest, image, index), image });
  const { outcome } = await runLifecycle(client,
    { step: 'create', input: { version: 1, spec, host, request: requestId(vm), start: true } });
  if (outcome.kind !== 'completed') throw new Error(`${vm}: ${JSON.stringify(outcome)}`);
  return (await checkGuest(surroundings, index)).bootId;
}

async function drain(client: Client, host: HostName, id: string): Promise<EvacuationOutcome> {
  await startEvacuation(client,
    { version: 1, host, request: requestId(id), policy: defaultEvacuationPolicy });
  return await evacuationOutcome(client, host);
}

async function benchEvacuate(flags: EvacuateFlags): Promise<void> {
  const output = openOutput(flags);
  await inLab(flags, async (surroundings) => {
    const client = await connectLabTemporal(await composeLab(surroundings));
    const bootIds: string[] = [];
    let [host, other] = [hostName('h1'), hostName('h2')];
    try {
      for (const guests of flags.guests.toSorted((a, b) => a - b)) {
        surroundings.tell(`booting ${guests - bootIds.length} guests`);
        while (bootIds.length < guests) {
          bootIds.push(await addGuest(surroundings, client, bootIds.length, host));
        }
        for (let run = 1; run <= flags.runs; run += 1, [host, other] = [other, host]) {
          const outcome = await drain(client, host, `g${guests}-${run}`);
          const msPerVm = Math.round(outcome.totalMs / guests);
          const failed = await client.workflow.count(failedMigrations);
          const shortfall = failed.count > 0 ? 'a migration failed' : null;
          output.line({ guests, run, msPerVm, failedSoFar: failed.count, shortfall, ...outcome },
            `${guests} guests: ${outcome.kind}, ${msPerVm} ms each, ${failed.count} failed so far`);
          if (outcome.movedCount !== guests || failed.count > 0) reportLogs(surroundings);
          if (outcome.movedCount !== guests) throw new Error(JSON.stringify(outcome.skipped));
        }
      }
      for (const [index, bootId] of bootIds.entries()) {
        const after = await checkGuest(surroundings, index);
        if (after.bootId !== bootId || after.selfCheckFailures > 0) {
          throw new Error(`guest-${index} was rebooted or damaged`);
        }
      }
      output.line({ msg: 'summary', verified: bootIds.length }, 'every guest verified');
    } finally {
      await client.connection.close();
    }
  });
}

export function addEvacuateCommand(program: Command): void {
  withSurroundings(program.command('evacuate')
    .description('Drains a host with idle 128 MiB guests to another and back.')
    .option('--guests <list>', 'numbers of guests, e.g. 2,20', listOf(count), [2, 20])
    .option('--runs <n>', 'evacuations with each number', count, 3))
    .action(async (flags: EvacuateFlags) => await benchEvacuate(flags));
}
