/**
 * One process with a member of each of many groups: the ledger's disk, links and loop without a
 * ledger on top. Forked by the benchmark, and ends with it. On each message it says how its groups
 * are, or lets those that it leads decide for a while, one entry after the other in each.
 */
import { pino } from 'pino';
import { openRevocationList } from '../../../lib/pki/revocation.ts';
import { ledgerConfig, loadConfig } from '../../../runners/config.ts';
import { GroupDisk } from '../../../runners/group/group-disk.ts';
import { GroupLinks } from '../../../runners/group/group-links.ts';
import { directoryStorage } from '../../../runners/group/ledger-log/log-storage.ts';
import { RaftLoop } from '../../../runners/group/raft/loop.ts';
import type { RunningMember } from '../../../runners/group/raft/loop.ts';
import type { RaftReport } from '../../../runners/group/raft/member.ts';

/** Asks for a look at the groups, or for entries of so many bytes for so long. */
export type Order = 'look' | { readonly bytes: number; readonly seconds: number };
/** How the groups of a process are. */
export interface GroupsLook {
  /** Groups whose leader it does not know. */
  readonly leaderless: number;
  /** Sum of the terms of all groups: it grows with every election. */
  readonly terms: number;
}
/** What the groups that a process leads have decided. */
export interface GroupsWork {
  /** From the proposal until it was applied at the leader, ms. */
  readonly times: readonly number[];
  /** Proposals that were refused or lost with their leader. */
  readonly lostCount: number;
}

/** A group as this process knows it, with the one entry that is on its way. */
class Group {
  readonly place: RunningMember;
  role = { term: 0, leader: 0 };
  #data = Buffer.alloc(0);
  #endMs = 0;
  #startedMs = 0;
  #awaited: { readonly index: number; readonly term: number } | null = null;
  times: number[] = [];
  lostCount = 0;

  constructor(join: (onReport: (report: RaftReport) => void) => RunningMember) {
    this.place = join((report) => this.#hear(report));
  }

  decideUntil(endMs: number, bytes: number): void {
    [this.times, this.lostCount, this.#endMs] = [[], 0, endMs];
    this.#data = Buffer.alloc(bytes, 'x');
    this.#next();
  }

  #next(): void {
    this.#startedMs = performance.now();
    if (this.#startedMs < this.#endMs) this.place.give((member) => member.propose(1, this.#data));
  }

  #hear(report: RaftReport): void {
    if (report.kind === 'role') this.role = report;
    if (report.kind === 'accepted') this.#awaited = report;
    const isOurs = report.kind === 'applied' && report.index === this.#awaited?.index;
    const isDecided = isOurs && report.term === this.#awaited?.term;
    if (isDecided) this.times.push(performance.now() - this.#startedMs);
    else if (isOurs || report.kind === 'refused') this.lostCount += 1;
    else return;
    this.#awaited = null;
    // The member is at work while it reports.
    setImmediate(() => this.#next());
  }
}

const [path = '', groupCount = ''] = process.argv.slice(2);
const { stateDir, tls, revokedPath, group } = loadConfig({ path, schema: ledgerConfig });
if (group === null) throw new Error('this is for a member of a group');
const logger = pino({ level: 'silent' });
const onBroken = (error: Error): never => {
  throw error;
};
const disk = await GroupDisk.open({ storage: await directoryStorage(stateDir), logger, onBroken });
const links = await GroupLinks.open({
  peers: group.members.filter(({ id }) => id !== group.id), listen: group.listen,
  role: 'ledger', tls, logger,
  revoked: openRevocationList({ path: revokedPath, caPath: tls.caPath }),
  onFrame: (frame) => loop.receive(frame),
});
const loop = new RaftLoop({ disk, links, onBroken });
const groups = Array.from({ length: Number(groupCount) }, (_, index) => new Group(
  (onReport) => loop.join({
    id: group.id, group: index + 1, founders: group.founders, onTick: () => {}, onReport }),
));

const look = (): GroupsLook => ({
  leaderless: groups.filter(({ role }) => role.leader === 0).length,
  terms: groups.reduce((sum, { role }) => sum + role.term, 0),
});
async function work({ bytes, seconds }: Exclude<Order, 'look'>): Promise<GroupsWork> {
  const led = groups.filter(({ role }) => role.leader === group?.id);
  const endMs = performance.now() + seconds * 1_000;
  for (const one of led) one.decideUntil(endMs, bytes);
  await new Promise((resolve) => setTimeout(resolve, seconds * 1_000));
  return {
    times: led.flatMap(({ times }) => times),
    lostCount: led.reduce((sum, { lostCount }) => sum + lostCount, 0),
  };
}
process.on('message', async (order: Order) => {
  process.send?.(order === 'look' ? look() : await work(order));
});
process.once('disconnect', () => process.exit());
