/** `npm run bench -- firewall`: what rules cost a guest in throughput and in downtime. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { CodedError } from '../../../contracts/failures.ts';
import { probeAccelerator } from '../../../lib/kvm/accelerator.ts';
import { quantile } from '../../../lib/quantile.ts';
import { nowMs } from '../../client/gaps.ts';
import { OutsideClient } from '../../client/outside-client.ts';
import { runCommand } from '../../command.ts';
import { commandIn } from '../../processes.ts';
import { addressOf, type Guest } from '../../scenarios/incident/stage.ts';
import { clientAddress, inBackground, TenantStage } from '../../scenarios/tenants/stage.ts';
import { count } from '../options.ts';
import { openOutput, tell, withLab } from '../surroundings.ts';
import { admissionTimes } from './admission.ts';

const explained = `
Two equal guests take turns, one without a firewall and one whose last rule admits the client. The
throughput is that of one TCP connection. The downtime is QEMU's, from stop to resume; the gap is
the longest wait of an outside client, and includes opening the network. That step, the
admission of a card at the NIC gate, is first timed alone.`;

interface Flags {
  readonly rules: number;
  readonly runs: number;
  readonly mebibytes: number;
  readonly cards: number;
  readonly guests: boolean;
  readonly json: boolean;
}

const guests = [{ name: 'plain', octet: 10 }, { name: 'filtered', octet: 11 }] as const;
const [sinkPort, sourcePort] = [7001, 7002];

async function mebibytesPerSecond(stage: TenantStage, guest: Guest, port: number, size: number) {
  // Each side of a transfer is a dd on the socket; the time ends when the receiver closes it.
  const script = port === sinkPort ? `dd if=/dev/zero bs=1M count=${size} status=none; head -c 1`
    : 'exec dd of=/dev/null bs=1M status=none';
  const beganAtMs = performance.now();
  await runCommand(commandIn(stage.lab.plan.clientNamespace,
    ['busybox', 'nc', addressOf(guest), String(port), '-e', 'sh', '-c', script]));
  return size / (performance.now() - beganAtMs) * 1_000;
}

async function migrate(stage: TenantStage, guest: Guest, run: number) {
  const { lab } = stage;
  const client = await OutsideClient.whenGuestAnswers({
    labId: lab.id, namespace: lab.plan.clientNamespace, address: addressOf(guest),
    writeEveryMs: 1_000, echoEveryMs: 5,
  }, 60_000);
  try {
    await client.startWriting();
    await sleep(200);
    await client.mark();
    const orderedAtMs = nowMs();
    const { figures } = await stage.migrate(guest, lab.host(run % 2 === 0 ? 2 : 1));
    const { echo, connectionLost } = await client.report();
    if (connectionLost) throw new CodedError('internal', `${guest.name} has lost a connection`);
    return {
      downtimeMs: figures.downtimeMs, gapMs: echo.gapMsMax, wholeMs: nowMs() - orderedAtMs,
      gapBeganMs: (echo.gapMaxBeganMs ?? NaN) - orderedAtMs,
    };
  } finally {
    await client.close();
  }
}

const rulesOf = ({ rules }: Flags): string[] => [
  ...Array.from({ length: rules - 1 }, (_, at) => `tcp ${1_000 + at} from 203.0.113.${at % 256}`),
  `all from ${clientAddress}`,
];

async function setUp(stage: TenantStage, flags: Flags): Promise<void> {
  await stage.operations.setRuleSet({ name: 'many', allow: rulesOf(flags) });
  await Promise.all(guests.map(async (guest, at) => {
    await stage.create(guest, stage.lab.host(1), at ? { firewall: { ruleSets: ['many'] } } : {});
    const dd = `dd bs=1M count=${flags.mebibytes} iflag=fullblock status=none`;
    await stage.inGuest(guest, [`${sinkPort} -e ${dd} of=/dev/null`,
      `${sourcePort} -e ${dd} if=/dev/zero`].map((words) => inBackground(`nc -ll -p ${words}`))
      .join('\n'));
  }));
}

/** About 95 % confidence for the median, by the sign test. It needs six values or more. */
function medianInterval(values: readonly number[]): number[] {
  const sorted = values.toSorted((a, b) => a - b);
  const outside = Math.max(0, Math.round(values.length / 2 - 0.98 * Math.sqrt(values.length)) - 1);
  return [sorted.at(outside)!, sorted.at(-1 - outside)!];
}

/** `series` has the values without rules, and those with them. */
function report(flags: Flags, figure: string, series: readonly number[][]): void {
  const rounded = (value: number): number => Number(value.toFixed(2));
  const [plain, filtered] = series.map((values) => {
    const [min, median = NaN, max] = [0, 0.5, 1].map((share) => rounded(quantile(values, share)));
    return { count: values.length, min, median, max };
  });
  const [without, ruled] = [plain!.median, filtered!.median];
  const isTime = figure.endsWith('Ms');
  const changes = series[0]!.map((value, run) =>
    (isTime ? series[1]![run]! - value : series[1]![run]! / value));
  const [median, interval] =
    [rounded(quantile(changes, 0.5)), medianInterval(changes).map(rounded)];
  const change = { [isTime ? 'addedMs' : 'ratio']: median, interval };
  openOutput(flags).line({ msg: 'summary', figure, rules: flags.rules, plain, filtered, ...change },
    `${figure}: ${without} without rules, ${ruled} with ${flags.rules} (medians); in pairs, ${
      isTime ? 'a difference' : 'a ratio'} of ${median} (${interval.join(' to ')})`);
}

async function measure(stage: TenantStage, flags: Flags): Promise<void> {
  await setUp(stage, flags);
  const rows: ({ vm: string } & Record<string, number | string>)[] = [];
  const inTurns = async (take: (guest: Guest, run: number) => Promise<Record<string, number>>) => {
    for (let run = 0; run < flags.runs; run += 1) {
      for (const guest of run % 2 === 0 ? guests : guests.toReversed()) {
        rows.push({ vm: guest.name, ...await take(guest, run) });
        tell(JSON.stringify(rows.at(-1)));
      }
    }
  };
  await inTurns(async (guest) => ({
    receiveMiBs: await mebibytesPerSecond(stage, guest, sinkPort, flags.mebibytes),
    sendMiBs: await mebibytesPerSecond(stage, guest, sourcePort, flags.mebibytes),
  }));
  await inTurns((guest, run) => migrate(stage, guest, run));
  for (const figure of ['receiveMiBs', 'sendMiBs', 'downtimeMs', 'gapMs', 'wholeMs']) {
    report(flags, figure, guests.map(({ name }) =>
      rows.flatMap((row) => (row.vm === name ? row[figure] ?? [] : [])).map(Number)));
  }
}

async function benchFirewall(flags: Flags): Promise<void> {
  report(flags, 'admissionMs', await admissionTimes(flags.cards, rulesOf(flags)));
  if (!flags.guests) return;
  await withLab(2, async (lab) => {
    const { accelerator } = await probeAccelerator();
    const stage = await TenantStage.compose(lab, { accelerator }, false);
    await measure(stage, flags).finally(() => stage.close());
  });
}

export function addFirewallCommand(program: Command): void {
  program.command('firewall')
    .description("a guest's throughput and downtime with and without rules")
    .addHelpText('after', explained)
    .option('--rules <count>', 'rules of the filtered guest', count, 100)
    .option('--runs <count>', 'transfers and migrations of each guest', count, 9)
    .option('--mebibytes <count>', 'size of a transfer', count, 64)
    .option('--cards <count>', 'cards with rules while the admission is timed', count, 20)
    .option('--no-guests', 'time only the admission')
    .option('--json', 'print JSON', false)
    .action(benchFirewall);
}
