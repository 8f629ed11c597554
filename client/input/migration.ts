/** The fields of a migration, which evacuations, rebalancing and schedules share. */
import { z } from 'zod';
import * as json from '../../contracts/api/requests.ts';
import { cloudMoveOptions, type CloudMoveOptions } from '../../contracts/cloud/move.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { HostName } from '../../contracts/identity.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { limits } from '../../contracts/limits.ts';
import { defaultPolicy } from '../../contracts/migration.ts';
import type { MigrateVmInput, MigrationPolicy } from '../../contracts/migration.ts';
import { engines } from '../../contracts/migration/engine.ts';
import { pathModes } from '../../contracts/migration/path-mode.ts';
import { transports } from '../../contracts/migration/transport.ts';
import { verificationModes } from '../../contracts/migration/verification.ts';
import { anyHost } from '../../contracts/placement/advice.ts';
import type { ClientContext, OptionName } from '../context.ts';
import {
  durationText, readCloudName, readDurationMs, readHostName, readSiteName, readUsd, type Duration,
} from '../parse.ts';
import { field, notNull, onlyGiven, type Values } from './field.ts';
import * as kinds from './kinds.ts';

/** More than a minute of downtime is not a live migration. */
const downtimeBudgetMsMax = 60_000;

function readDowntimeBudgetMs(value: Duration, option: string): number {
  const budgetMs = readDurationMs({ text: durationText(value), option, bareUnit: 'ms' });
  if (budgetMs >= 1 && budgetMs <= downtimeBudgetMsMax) return budgetMs;
  throw new CodedError('input/invalid', `${option} ${value}: write 1ms to 60s`);
}

/** These can change while a migration runs. */
export const migrationLimits = {
  downtimeBudget: field(json.duration, readDowntimeBudgetMs,
    { argument: 'time', help: 'longest downtime to aim for; default: 100ms' }),
  bandwidth: kinds.bandwidth('memory and disks together'),
  deadline: kinds.duration('abort unless the switchover begins within this time; default: 6h'),
};

export const policyFields = {
  ...migrationLimits,
  postCopy: kinds.choice(['never', 'when-needed'], { argument: 'consent',
    help: 'allow fetching memory after the switchover; a host failure then costs a cold boot' }),
  lanes: kinds.count(1, limits.laneCountMax,
    `parallel data connections, 1 to ${limits.laneCountMax}`),
  engine: kinds.choice(engines, { argument: 'name', help:
    'memory is read by the runner (direct) or by QEMU (stream); default: direct if possible' }),
  exactness: kinds.choice(verificationModes, { argument: 'when',
    help: 'when to verify the copied memory: during the downtime or while the VM runs' }),
  mode: kinds.choice(pathModes,
    { argument: 'kind', help: 'tune for this kind of network path instead of the measured one' }),
  share: kinds.percent(1, 99, { conflicts: 'rdma',
    help: 'largest share of the path\'s capacity to use; the rest is left to other traffic' }),
  transport: kinds.choice(transports, { argument: 'name', help:
    'force a transport; default: TCP, or QUIC where TCP is blocked or measured to be slower' }),
  rdma: kinds.toggle('send memory by RDMA, NOT encrypted, where both hosts allow it'),
  throttle: kinds.percent(0, limits.throttlePercentMax, { help:
    'most CPU time to take from a guest that writes memory faster than the link carries it' }),
  acceptLoss: kinds.toggle('allow a target on which the VM loses its network or its protection'),
};

export const policyOf = (given: Values<typeof policyFields>): MigrationPolicy => ({
  ...defaultPolicy,
  ...onlyGiven({
    downtimeBudgetMs: given.downtimeBudget, bandwidthBytesPerSecond: given.bandwidth,
    deadlineMs: given.deadline, postCopy: given.postCopy, laneCount: given.lanes,
    engine: given.engine, exactness: given.exactness, pathMode: given.mode,
    sharePercent: given.share, transport: given.transport, throttlePercentMax: given.throttle,
    rdma: given.rdma || undefined, acceptLoss: given.acceptLoss || undefined,
  }),
});

export const cloudMoveFields = {
  via: kinds.text('repository', 'cloud: the repository that the disks pass through'),
  instanceType: kinds.text('name', 'cloud: default is the cheapest general type that fits'),
  maxCost: field(z.number(), readUsd,
    { argument: 'dollars', help: 'cloud: refuse a higher or unknown cost for the first month' }),
  prepareGuest: kinds.toggle('cloud: change the guest so that it boots there'),
  trustGuest: kinds.toggle('cloud: skip the inspection of the guest'),
  healthText: kinds.text('text', 'cloud: console text that shows a healthy VM'),
  bootTimeout: kinds.duration('cloud: time for that text to appear; default: 10min'),
};

export function guestModeOf(
  { prepareGuest, trustGuest }: Partial<Record<'prepareGuest' | 'trustGuest', boolean | undefined>>,
  name: OptionName,
): CloudMoveOptions['guest'] | undefined {
  if (prepareGuest && trustGuest) {
    throw new CodedError('input/invalid', `give ${name('prepareGuest')} or ${name('trustGuest')}`);
  }
  return prepareGuest ? 'prepare' : trustGuest ? 'trust' : undefined;
}

/** The workflow's form of these fields; undefined if none is given. */
export function cloudOptionsOf(
  given: Values<typeof cloudMoveFields>, name: OptionName,
): CloudMoveOptions | undefined {
  if (!Object.keys(cloudMoveFields).some((key) => key in given)) return undefined;
  const { via, instanceType, maxCost, healthText, bootTimeout } = given;
  const guest = guestModeOf(given, name);
  return checkInput({
    schema: cloudMoveOptions, source: 'options', fieldName: ([key]) => name(String(key)),
    value: { via, instanceType, healthText, guest, maxCost, bootTimeout },
  });
}

export const migrationFields = {
  to: notNull(kinds.text('host',
    'target host; SITE/HOST at another site; a cloud: aws:REGION; default: the best other host')),
  ...policyFields,
  at: kinds.text('address', 'ADDRESS:PORT where the runner of a host at another site listens'),
  ...cloudMoveFields,
};

/** Parses HOST, a cloud, or SITE/HOST with the peer address of that host's runner. */
function readTarget(
  { to, at }: Values<typeof migrationFields>, optionName: OptionName,
): Pick<MigrateVmInput, 'target' | 'far'> {
  if (to === undefined && at === undefined) return { target: anyHost };
  if (to === undefined) {
    throw new CodedError('input/invalid', `${optionName('to')} is missing: name the target host`);
  }
  if (to.includes(':') && at === undefined) {
    return { target: readCloudName(to) as string as HostName };
  }
  const [site = '', host] = to.split('/');
  if (host === undefined && at === undefined) return { target: readHostName(to) };
  const [, address = '', port = ''] = /^(.+):(\d{1,5})$/.exec(at ?? '') ?? [];
  if (host === undefined || address === '') {
    throw new CodedError('input/invalid', `a host of another site is ${optionName('to')} SITE/HOST `
      + `${optionName('at')} ADDRESS:PORT: the \`peer\` address in its configuration`);
  }
  const far = { site: readSiteName(site), address, port: Number(port) };
  return { target: readHostName(host), far };
}

/** Where a VM moves, and how. */
export function moveOf(
  { optionName }: ClientContext, given: Values<typeof migrationFields>,
): Pick<MigrateVmInput, 'target' | 'far' | 'policy' | 'cloud'> {
  const cloud = cloudOptionsOf(given, optionName);
  return { ...readTarget(given, optionName), policy: policyOf(given), ...(cloud && { cloud }) };
}
