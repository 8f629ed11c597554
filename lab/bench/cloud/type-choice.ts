/** `npm run bench -- cloud-types`: the choice of an instance type from EC2's recorded catalogue. */
import { mkdtempSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Command } from 'commander';
import { openCloud } from '../../../cloud-adapters/index.ts';
import type { InstanceType } from '../../../contracts/cloud/adapter.ts';
import { fits } from '../../../contracts/cloud/cost.ts';
import { publicPrices } from '../../../contracts/cloud/public-prices.ts';
import { typeChoices } from '../../../contracts/cloud/type-choices.ts';
import { gib } from '../../../contracts/units.ts';
import { tableRow } from '../../../lib/table.ts';
import { startTestCloud } from '../../cloud/start.ts';
import { openOutput } from '../surroundings.ts';

const zones = ['us-east-1a', 'us-west-2a', 'eu-west-1a', 'eu-central-1c'];
/** vCPUs and GiB of memory. */
const guests = [
  [1, 1], [2, 4], [2, 8], [4, 8], [4, 16], [8, 32], [8, 64], [16, 64], [32, 64], [64, 512],
] as const;

function readPrices(): Map<string, number> {
  const text = readFileSync(new URL('ec2-prices.txt', import.meta.url), 'utf8');
  return new Map(
    [...text.matchAll(/^(\S+) ([\d.]+)$/gm)].map(([, name = '', usd]) => [name, Number(usd)]));
}

async function offeredIn(zone: string): Promise<InstanceType[]> {
  const directory = mkdtempSync(join(tmpdir(), 'novacron-types-'));
  const cloud = await startTestCloud({ provider: 'aws', directory, boots: false, aws: { zone } });
  try {
    return await (await openCloud(cloud.config)).instanceTypes();
  } finally {
    await cloud.stop();
  }
}

export async function compareChoices(zone: string) {
  const [offered, prices] = [await offeredIn(zone), readPrices()];
  const cloud = `aws:${zone.slice(0, -1)}` as const;
  const usdOf = (name: string): number => prices.get(name) ?? Infinity;
  return guests.map(([vcpus, memoryGib]) => {
    const needs = { vcpus, memoryBytes: memoryGib * gib, firmware: 'bios' } as const;
    const [chosen = 'none', ...next] = typeChoices(
      offered, needs, { cloud, prices: publicPrices[cloud] ?? null }).map(({ name }) => name);
    const [cheapest = 'none'] = offered.filter((type) => prices.has(type.name) && fits(type, needs))
      .map(({ name }) => name).sort((a, b) => usdOf(a) - usdOf(b));
    const usd = usdOf(chosen);
    return { zone, vcpus, memoryGib, chosen, next, usd, cheapest, ratio: usd / usdOf(cheapest) };
  });
}

async function benchTypes(flags: { readonly json: boolean }): Promise<void> {
  const output = openOutput(flags);
  const rows = (await Promise.all(zones.map(compareChoices))).flat();
  for (const row of rows) {
    output.line(row, tableRow([
      row.zone, `${row.vcpus} vCPUs`, `${row.memoryGib} GiB`, row.chosen, `$${row.usd.toFixed(4)}`,
      `${row.ratio.toFixed(3)} of ${row.cheapest}`, `then ${row.next.join(', ')}`,
    ], { widths: [13, 8, 7, 12, 7, 21], right: [1, 2] }));
  }
  const ratioMax = Math.max(...rows.map(({ ratio }) => ratio));
  const shortfall = Number.isFinite(ratioMax) ? null : 'a choice is missing or has no price';
  output.line({ msg: 'summary', ratioMax, shortfall },
    `At most ${ratioMax.toFixed(3)} times the cheapest general type, at the prices of us-east-1.`);
}

export function addCloudTypesCommand(program: Command): void {
  program.command('cloud-types')
    .description('Chooses EC2 types for ten guest sizes in four regions. It needs moto.')
    .option('--json', 'one JSON line a choice, the last line sums up', false)
    .action(benchTypes);
}
