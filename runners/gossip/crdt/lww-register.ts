/**
 * A last-writer-wins register on a hybrid logical clock (Kulkarni and others, "Logical Physical
 * Clocks", 2014). A member that has seen a timestamp issues only later ones, so causal order holds
 * despite clock skew.
 */
import { z } from 'zod';
import type { Replica } from './anti-entropy.ts';
import { crdtLimits, elementText, memberName } from './limits.ts';

/** `turn` orders timestamps within one millisecond. */
export interface Timestamp {
  readonly ms: number;
  readonly turn: number;
  readonly member: string;
}

const turnMax = 65_535;

const orderOfTexts = (one: string, other: string): number =>
  Number(one > other) - Number(one < other);

const orderOf = (one: Timestamp, other: Timestamp): number =>
  one.ms - other.ms || one.turn - other.turn || orderOfTexts(one.member, other.member);

/** Issues one member's timestamps. */
export class HybridClock {
  private readonly member: string;
  private last = { ms: 0, turn: 0 };

  constructor(member: string) {
    this.member = memberName.parse(member);
  }

  /** Later than all that it has given or seen. */
  next(nowMs: number): Timestamp {
    const { ms, turn } = this.last;
    const today = Math.floor(nowMs);
    if (today > ms) this.last = { ms: today, turn: 0 };
    else this.last = turn < turnMax ? { ms, turn: turn + 1 } : { ms: ms + 1, turn: 0 };
    return { ...this.last, member: this.member };
  }

  /** Advances past a remote timestamp that `registerDelta` has accepted. */
  see({ ms, turn }: Timestamp): void {
    if (ms > this.last.ms || (ms === this.last.ms && turn > this.last.turn)) {
      this.last = { ms, turn };
    }
  }
}

export interface Written {
  readonly timestamp: Timestamp;
  readonly value: string;
}

/** Rejects timestamps further ahead than the allowed skew; they can be resent later. */
export const registerDelta = (nowMs: number): z.ZodType<Written> => z.strictObject({
  timestamp: z.strictObject({
    ms: z.int().min(0).max(nowMs + crdtLimits.skewMsMax),
    turn: z.int().min(0).max(turnMax), member: memberName,
  }),
  value: elementText,
});

export class LWWRegister implements Replica<Written> {
  private written: Written | null = null;

  /** Null before the first write. */
  get value(): string | null {
    return this.written?.value ?? null;
  }

  /** `clock` must have seen the current value's timestamp, so that this write is later. */
  write(value: string, { clock, nowMs }: {
    readonly clock: HybridClock; readonly nowMs: number;
  }): Written | null {
    if (this.written !== null) clock.see(this.written.timestamp);
    return this.merge({ timestamp: clock.next(nowMs), value: elementText.parse(value) });
  }

  /** Whether it would take the place of what is here. */
  isNews(delta: Written): boolean {
    if (this.written === null) return true;
    // Two values under one timestamp are of a member that lies: all others still have to agree.
    const order = orderOf(delta.timestamp, this.written.timestamp)
      || orderOfTexts(delta.value, this.written.value);
    return order > 0;
  }

  merge(delta: Written): Written | null {
    if (!this.isNews(delta)) return null;
    this.written = delta;
    return delta;
  }

  whole(): Written | null {
    return this.written;
  }
}
