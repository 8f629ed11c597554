/**
 * Backup and restore of a group member's directory. A group is restored with one member and the
 * others are added afterwards, so that no two can start from different states.
 */
import type { Logger } from 'pino';
import { CodedError } from '../../contracts/failures.ts';
import type { LedgerConfig } from '../config.ts';
import type { LedgerForm } from '../group/ledger-log/backup.ts';
import { encodeCheckpoint } from '../group/ledger-log/log-format.ts';
import type { LogStorage } from '../group/ledger-log/log-storage.ts';
import type { StoredState } from '../ownership/state.ts';
import { GroupDisk, readGroup } from '../group/group-disk.ts';
import { RaftLoop, placeIn } from '../group/raft/loop.ts';
import { RaftMember } from '../group/raft/member.ts';
import { applyEntry, stateOf } from './ledger-group.ts';

export type GroupConfig = NonNullable<LedgerConfig['group']>;

/** What this member knows to be decided: the newest decisions may have reached others only. */
async function read(storage: LogStorage, config: GroupConfig): Promise<StoredState> {
  const place = placeIn(config);
  const entries = await readGroup(storage, place.group);
  if (entries.length === 0) {
    throw new CodedError('input/invalid', 'stateDir holds nothing of this group yet');
  }
  const member = new RaftMember({ ...place, seed: 0, keptEntryCount: 0, entries });
  const state = stateOf(member.base.state);
  for (const command of member.tick()) {
    if (command.kind !== 'report' || command.report.kind !== 'applied') continue;
    if (command.report.data.length > 0) applyEntry(state, command.report);
  }
  return state.store();
}

/** Lets the member lead a group of its own for a moment, and puts the state in the place of all. */
async function begin(
  storage: LogStorage, state: StoredState, config: GroupConfig, logger: Logger,
): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const disk = await GroupDisk.open({ storage, logger, onBroken: reject });
  const loop = new RaftLoop({ disk, links: { send: () => undefined }, onBroken: reject });
  let applied = 0;
  const member = loop.join({
    ...placeIn(config), onTick: () => undefined,
    onReport: (report) => {
      if (report.kind === 'applied') applied = report.index;
      else if (report.kind === 'role' && report.isSettled) resolve();
    },
  });
  try {
    await promise;
    member.give((one) => one.compact(applied, encodeCheckpoint(state)));
    await disk.written();
  } finally {
    loop.close();
    await disk.close();
  }
}

export const memberForm = (config: GroupConfig, logger: Logger): LedgerForm => ({
  mayLack: true,
  read: (storage) => read(storage, config),
  begin: (storage, state) => {
    const { id, founders } = config;
    if (founders.length === 1 && founders.includes(id)) {
      return begin(storage, state, config, logger);
    }
    throw new CodedError('input/invalid', 'a group begins from a backup with one member: write '
      + `"founders": [${id}] in \`group\` of every member, restore here only, and take the others `
      + 'in with `novacron group members`');
  },
});
