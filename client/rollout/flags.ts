/** Feature flags: read and set directly in the ledger, so that they need no Temporal. */
import type { HostName } from '../../contracts/identity.ts';
import { rethrowOutdatedLedger } from '../../contracts/outdated-ledger.ts';
import type { HostView } from '../../contracts/ownership.ts';
import { CodedError } from '../../contracts/failures.ts';
import { cohortSize, ranked } from '../../contracts/rollout/cohort.ts';
import {
  defaultFlagValue, flagDescriptions, flagKey, flagNames, flagValue,
} from '../../contracts/rollout/flags.ts';
import type { FlagName, FlagValue } from '../../contracts/rollout/flags.ts';
import { settingsFeature, type SettingsPatch } from '../../contracts/rollout/settings.ts';
import type { ClientContext } from '../context.ts';
import { proposeOne } from '../ledger/propose-one.ts';
import { invalid, readChoice, readCount, refuseUnknownOptions } from '../parse.ts';

export interface Flag {
  readonly name: FlagName;
  readonly description: string;
  readonly default: FlagValue;
  /** The hosts with each value in the ledger. */
  readonly on: readonly string[];
  readonly off: readonly string[];
  /** Hosts whose runners are too old to apply flags. */
  readonly ignoredBy: readonly string[];
}

export interface FlagOptions {
  /** Only these hosts are changed. Default: all. */
  readonly hosts?: readonly string[] | undefined;
  /** Only this share of them gets the value, always the same hosts; the rest get the other. */
  readonly percent?: number | string | undefined;
}

export interface Flags {
  list(): Promise<readonly Flag[]>;
  /** Takes effect within a heartbeat, with each host's next migration attempt. */
  set(flag: string, value: string, options?: FlagOptions): Promise<Flag>;
  /** Returns a flag to its default. */
  reset(flag: string, options?: Pick<FlagOptions, 'hosts'>): Promise<Flag>;
}

function flagOf(name: FlagName, hosts: readonly HostView[]): Flag {
  const where = (test: (host: HostView) => boolean): string[] =>
    hosts.filter(test).map(({ facts }) => facts.name).toSorted();
  const having = (value: FlagValue): string[] =>
    where(({ settings = {} }) => flagValue(settings, name) === value);
  return {
    name, description: flagDescriptions[name], default: defaultFlagValue(name),
    on: having('on'), off: having('off'),
    ignoredBy: where(({ facts }) => !facts.features.includes(settingsFeature)),
  };
}

/** Proposals in flight. The ledger works on 256 of one connection at a time. */
const concurrentProposalsMax = 100;

export function flagsOf(context: ClientContext): Flags {
  const listHosts = async (): Promise<readonly HostView[]> =>
    (await context.backend.ledger()).listHosts();
  const write = async (
    text: string, wanted: readonly string[] | undefined,
    valueAt: (rank: number, count: number) => FlagValue | null,
  ): Promise<Flag> => {
    const flag = readChoice({ text, option: 'the flag', choices: flagNames });
    const known = (await listHosts()).map(({ facts }) => facts.name as HostName);
    const unknown = wanted?.find((name) => !known.includes(name as HostName));
    if (unknown !== undefined) throw new CodedError('host/unknown', unknown);
    const hosts = ranked(known.filter((name) => wanted?.includes(name) ?? true), flag);
    if (hosts.length === 0) throw invalid(flag, 'there is no host to set it on');
    for (let at = 0; at < hosts.length; at += concurrentProposalsMax) {
      await Promise.all(hosts.slice(at, at + concurrentProposalsMax).map((host, index) => {
        const value = valueAt(at + index, hosts.length);
        const set: SettingsPatch = { [flagKey(flag)]: value };
        return proposeOne(context, { kind: 'configure-host', host, set });
      })).catch(rethrowOutdatedLedger('flags'));
    }
    return flagOf(flag, await listHosts());
  };
  return {
    list: async () => {
      const hosts = await listHosts();
      return flagNames.map((name) => flagOf(name, hosts));
    },
    set: async (flag, text, options = {}) => {
      refuseUnknownOptions(options, ['hosts', 'percent']);
      const value = readChoice({ text, option: 'a flag', choices: ['on', 'off'] as const });
      const percent = readCount({ text: String(options.percent ?? 100).replace(/%$/, ''),
        option: context.optionName('percent'), min: 0, max: 100 });
      const other = value === 'on' ? 'off' : 'on';
      return write(flag, options.hosts,
        (rank, count) => (rank < cohortSize(count, percent) ? value : other));
    },
    reset: async (flag, options = {}) => {
      refuseUnknownOptions(options, ['hosts']);
      return write(flag, options.hosts, () => null);
    },
  };
}
