/**
 * Runs the members of all Raft groups of this process: one clock, one disk and one set of links
 * for all of them. A member that finds its history broken ends the process by `onBroken`.
 */
import type { GroupDisk } from '../group-disk.ts';
import type { GroupLinks } from '../group-links.ts';
import { crc32c } from '../ledger-log/crc32c.ts';
import { EngineDriver } from '../engine-driver.ts';
import type { RaftCommand, RaftMessage, RaftProgress, RaftReport } from './member.ts';
import { RaftMember, tickEveryMs } from './member.ts';

/** Entries that stay below a log snapshot: seconds of work of a busy ledger. */
const keptEntryCount = 512;

/** How a group knows a member. */
export interface MemberPlace {
  readonly id: number;
  readonly group: number;
  readonly founders: readonly number[];
}

/**
 * A group's number derives from its founders, so a group restored from a backup ignores the remains
 * of its predecessor.
 */
export const placeIn = ({ id, founders }: Omit<MemberPlace, 'group'>): MemberPlace => ({
  id, group: crc32c(Buffer.from(founders.toSorted((a, b) => a - b).join())),
  founders: founders.includes(id) ? founders : [],
});

export interface RunningMemberOptions extends MemberPlace {
  readonly onReport: (report: RaftReport) => void;
  /** Before each tick. */
  readonly onTick: () => void;
}

/** A member at work: events go in by `give`, reports come out. */
export interface RunningMember {
  /** The state with which it has begun. */
  readonly base: { readonly index: number; readonly state: Buffer };
  give(event: (member: RaftMember) => RaftCommand[]): void;
  progress(): readonly RaftProgress[];
}

interface Place extends RunningMember {
  readonly onTick: () => void;
}

export interface RaftLoopOptions {
  readonly disk: GroupDisk;
  readonly links: Pick<GroupLinks, 'send'>;
  readonly onBroken: (error: Error) => void;
}

export class RaftLoop {
  private readonly options: RaftLoopOptions;
  private readonly places = new Map<number, Place>();
  private readonly timer: NodeJS.Timeout;

  constructor(options: RaftLoopOptions) {
    this.options = options;
    this.timer = setInterval(() => {
      for (const place of this.places.values()) {
        place.onTick();
        place.give((member) => member.tick());
      }
    }, tickEveryMs);
  }

  /** Starts the member of a group from what the disk holds of it. Throws when that is broken. */
  join({ id, group, founders, onReport, onTick }: RunningMemberOptions): RunningMember {
    const { disk, links, onBroken } = this.options;
    const member = new RaftMember({
      id, group, founders, keptEntryCount, entries: disk.take(group),
      seed: Math.floor(Math.random() * 2 ** 32),
    });
    const turns = new EngineDriver<RaftMessage, Buffer, RaftReport>({
      write: (changes, whenDurable) => disk.write(group, changes, whenDurable),
      send: (to, { frame }) => links.send(to, frame),
      report: (report) => {
        if (report.kind === 'written') place.give((one) => one.durable(report.number));
        else onReport(report);
      },
    });
    const place: Place = {
      base: member.base, onTick, progress: () => member.progress,
      give: (event) => {
        try {
          turns.obey(event(member));
        } catch (error) {
          this.places.delete(group);
          onBroken(error as Error);
        }
      },
    };
    this.places.set(group, place);
    return place;
  }

  /** Takes a frame from another member; the group number follows the version. */
  receive(frame: Buffer): void {
    if (frame.length < 5) return;
    this.places.get(frame.readUInt32BE(1))?.give((member) => member.receive({ frame }));
  }

  close(): void {
    clearInterval(this.timer);
    this.places.clear();
  }
}
