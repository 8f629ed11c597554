/** A group whose members are the control machines: its beginning, and its list. */
import type { Logger } from 'pino';
import { CodedError } from '../../contracts/failures.ts';
import { readMachineList } from '../../lib/control-plane/machine-list.ts';
import type { Peer } from '../group/group-links.ts';
import { loadLiveLog } from '../group/ledger-log/durable-log.ts';
import { encodeCheckpoint } from '../group/ledger-log/log-format.ts';
import type { LogStorage } from '../group/ledger-log/log-storage.ts';
import { stateOf } from './ledger-group.ts';
import { memberForm, type GroupConfig } from './member-form.ts';

/** While this file exists it holds the whole state, and the logs beside it do not count. */
const conversionName = 'conversion.state';

export function membersOf({ members, machineListDir, listen }: GroupConfig): Peer[] {
  const listed = machineListDir === undefined ? null : readMachineList(machineListDir);
  return [...members, ...(listed?.machines ?? [])
    .filter(({ id }) => !members.some((one) => one.id === id))
    .map((one) => ({ ...one, port: listen.port }))].toSorted((a, b) => a.id - b.id);
}

/** Rewrites a single ledger's log as that of the group's founder. A crash at any point is safe. */
export async function beginListedGroup(
  storage: LogStorage, config: GroupConfig, logger: Logger,
): Promise<void> {
  if (config.machineListDir === undefined || !config.founders.includes(config.id)) return;
  const names = await storage.list();
  const logs = names.filter((name) => /^(groups|segment|checkpoint)-/.test(name));
  const isBegun = names.includes(conversionName);
  if (!isBegun && logs.some((name) => name.startsWith('groups-'))) return;
  // It would elect itself, and decide beside the real group.
  if (membersOf(config).length > 1 || (!isBegun && logs.length === 0)) {
    throw new CodedError('input/invalid', "stateDir has lost the group's log. Run `novacron "
      + 'control remove` on another machine and join this one again, or restore a backup');
  }
  if (!isBegun) {
    const { state } = await loadLiveLog(storage);
    await storage.writeWhole(conversionName, encodeCheckpoint(state.store()));
  }
  const state = stateOf(await storage.read(conversionName)).store();
  for (const name of logs) await storage.remove(name);
  await memberForm(config, logger).begin(storage, state);
  await storage.remove(conversionName);
  logger.info({ index: state.index }, 'the log is now that of a group');
}
