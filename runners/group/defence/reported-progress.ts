/** Progress that members have reported, used to recognize their obsolete messages. */
import type { MemberId } from '../engine-driver.ts';
import type { PbftMessage, Status } from '../pbft/messages.ts';

/** Longer than a message is on its way: earlier words may still arrive within it. */
const overtakenMs = 5_000;

interface Told {
  readonly atMs: number;
  readonly view: number;
  readonly isChanging: boolean;
  readonly executed: number;
  readonly stable: number;
}

const nothingTold: Told = { atMs: 0, view: 0, isChanging: true, executed: 0, stable: 0 };

export class ReportedProgress {
  /** By member: the last status that is old enough, and the younger ones. */
  private readonly old: Told[] = [];
  private readonly young: Told[][] = [];

  note({ member, view, changing, executed, stable }: Status, atMs: number): void {
    const young = this.young[member] ?? [];
    this.young[member] = young;
    young.push({ atMs, view, isChanging: changing, executed, stable });
    while ((young[0]?.atMs ?? atMs) < atMs - overtakenMs) {
      this.old[member] = young.shift() ?? nothingTold;
    }
  }

  heardAtMs(member: MemberId): number | null {
    return this.young[member]?.at(-1)?.atMs ?? null;
  }

  /** True when the sender has reported progress past this message: honest members never go back. */
  hasOvertaken(from: MemberId, message: PbftMessage): boolean {
    const { view, isChanging, executed, stable } = this.old[from] ?? nothingTold;
    // Up to here it remembers no votes.
    const base = Math.min(executed, stable);
    switch (message.kind) {
      case 'pre-prepare': case 'vote': return message.view < view || message.sequence <= base;
      case 'view-change':
        return message.view < view || (message.view === view && !isChanging);
      case 'new-view': return message.view < view;
      case 'checkpoint': return message.sequence < base;
      case 'decided': return message.certificate.sequence <= base;
      case 'state': return message.certificate.sequence < base;
      case 'status':
        return message.view < view || message.executed < executed || message.stable < stable;
      case 'request': return false;
    }
  }
}
