/** Changes the list of control machines, and the ledger's voters. */
import { failureOfError, hasCode } from '../../../client/failure-of-error.ts';
import { readRecord, writeRecord } from '../../../client/ledger/records.ts';
import type { RecordLedger } from '../../../client/ledger/records.ts';
import { CodedError } from '../../../contracts/failures.ts';
import {
  controlMachineCountMax, controlMachinesRecord,
} from '../../../contracts/ledger/control-machines.ts';
import type {
  ControlMachine, ControlMachines,
} from '../../../contracts/ledger/control-machines.ts';
import { pollUntil } from '../../../lib/poll.ts';
import type { Member } from '../database/config.ts';
import { editConfig } from '../edit-config.ts';
import { configPath, ports } from '../machine.ts';
import type { Layout, Machine } from '../machine.ts';
import { askLedger } from '../upgrade/clients.ts';

export type Report = (line: string) => void;

const [waitMsMax, checkEveryMs, explainEveryMs] = [600_000, 1_000, 15_000];

/** Waits until `obstacle` returns null, and says from time to time what it returns or throws. */
export async function waitOut(
  obstacle: () => Promise<string | null>, report: Report, timeoutMs = waitMsMax,
): Promise<void> {
  let [last, explainAtMs] = [null as string | null, performance.now() + explainEveryMs];
  const isDone = await pollUntil(async () => {
    last = await obstacle().catch((error: unknown) => failureOfError(error).detail);
    if (last === null || performance.now() < explainAtMs) return last === null;
    report(`  still waiting (Ctrl-C is safe): ${last}`);
    explainAtMs = performance.now() + explainEveryMs;
    return false;
  }, { timeoutMs, intervalMs: checkEveryMs });
  if (isDone === null) throw new CodedError('control/unfinished', String(last));
}

/** Repeats `change` if another command was first, and returns the list that is then in force. */
export async function changeList(
  ledger: RecordLedger, change: (list: ControlMachines | undefined) => ControlMachines,
): Promise<ControlMachines> {
  const { of, name } = controlMachinesRecord;
  for (;;) {
    const old = await readRecord<ControlMachines>(ledger, of, name);
    const value = change(old?.value);
    if (value === old?.value) return value;
    const ifVersion = old?.version ?? 0;
    if (await writeRecord(ledger, { of, name, value, ifVersion }) !== undefined) return value;
  }
}

export function missingList(): never {
  throw new CodedError('control/refused', 'the ledger has lost its list of control machines; '
    + '`novacron join-token --control` puts it back');
}

export const emptyList = (lastId = 0): ControlMachines => ({ version: 1, lastId, machines: [] });

/** Returns the same list if the machine is in it. */
export function withMachine(list: ControlMachines, { name, address }: Member): ControlMachines {
  const same = list.machines.find((one) => one.name === name || one.address === address);
  if (same?.name === name && same.address === address) return list;
  if (same !== undefined || list.machines.length === controlMachineCountMax) {
    throw new CodedError('control/refused', `${same === undefined
      ? `there are ${controlMachineCountMax} control machines already`
      : `${same.name} at ${same.address} is a control machine`}; first run \`novacron control `
      + `remove ${same?.name ?? 'NAME'}\``);
  }
  const id = list.lastId + 1;
  return { ...list, lastId: id, machines: [...list.machines, { id, name, address }] };
}

export function entryOf(list: ControlMachines | null, name: string): ControlMachine {
  const found = list?.machines.find((one) => one.name === name);
  if (found !== undefined) return found;
  throw new CodedError('input/invalid',
    `${name} is not one of several control machines; see \`novacron control list\``);
}

/** The ledger finds the other members in the list. */
export function configureMember(
  layout: Layout, own: ControlMachine, founders: readonly number[],
): Promise<void> {
  const listen = { address: own.address, port: ports.ledgerGroup };
  return editConfig(configPath(layout, 'ledger'), [{ key: ['group'], value: {
    id: own.id, founders, listen, members: [{ ...own, ...listen }], machineListDir: layout.etc,
  } }]);
}

/** Asks for these voters, and returns what is still missing. A new leader must be asked again. */
export const askForVoters = (machine: Machine, ids: readonly number[]): Promise<string | null> =>
  askLedger(machine, (ledger) => ledger.changeMembers(ids)).then(
    ({ wanted }) => (wanted === null ? null
      : "the ledger's members have not caught up; see `novacron group status`"),
    (error: unknown) => {
      if (!hasCode(error, 'input/invalid')) throw error;
      return "the ledger's leader lacks the new list; check novacron-renewal on its machine";
    });
