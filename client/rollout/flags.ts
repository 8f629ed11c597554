/** Feature flags: read and set directly in the ledger, so that they need no Temporal. */
import { CodedError } from '../../contracts/failures.ts';
import type { HostName } from '../../contracts/identity.ts';
import { rethrowOutdatedLedger } from '../../contracts/outdated-ledger.ts';
import type { HostView } from '../../contracts/ownership.ts';
import { ranked } from '../../contracts/rollout/cohort.ts';
import {
  defaultFlagValue, flagDescriptions, flagKey, flagNames, flagValue, type FlagName, type FlagValue,
} from '../../contracts/rollout/flags.ts';
import { settingsFeature, type SettingsPatch } from '../../contracts/rollout/settings.ts';
import type { ClientContext } from '../context.ts';
import { proposeOne } from '../ledger/propose-one.ts';
import { invalid, readChoice } from '../parse.ts';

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

export async function readFlags({ backend }: ClientContext): Promise<readonly Flag[]> {
  const hosts = await (await backend.ledger()).listHosts();
  return flagNames.map((name) => flagOf(name, hosts));
}

/** Hosts have a stable rank for each flag. Null returns a host to the default. */
export async function writeFlag(
  context: ClientContext, text: string, wanted: readonly string[] | undefined,
  valueAt: (rank: number, count: number) => FlagValue | null,
): Promise<Flag> {
  const flag = readChoice({ text, option: 'the flag', choices: flagNames });
  const ledger = await context.backend.ledger();
  const known = (await ledger.listHosts()).map(({ facts }) => facts.name as HostName);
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
  return flagOf(flag, await ledger.listHosts());
}
