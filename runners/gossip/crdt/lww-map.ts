/** A map with one last-writer-wins register per member, written only by that member. */
import type { Replica } from './anti-entropy.ts';
import { checkRoom, crdtLimits } from './limits.ts';
import { LWWRegister } from './lww-register.ts';
import type { Written } from './lww-register.ts';

export class LWWMap implements Replica<readonly Written[]> {
  private readonly registers = new Map<string, LWWRegister>();
  private readonly sizeMax: number;

  constructor(sizeMax: number = crdtLimits.setSizeMax) {
    this.sizeMax = sizeMax;
  }

  get size(): number {
    return this.registers.size;
  }

  /** Returns the member's latest value, or null. */
  get(member: string): Written | null {
    return this.registers.get(member)?.whole() ?? null;
  }

  isNews(written: Written): boolean {
    return this.registers.get(written.timestamp.member)?.isNews(written) ?? true;
  }

  merge(delta: readonly Written[]): readonly Written[] | null {
    const members = new Set(delta.map(({ timestamp }) => timestamp.member));
    const newcomers = [...members].filter((member) => !this.registers.has(member));
    checkRoom(this.size + newcomers.length, this.sizeMax);
    const news = new Map<string, Written>();
    for (const written of delta) {
      const { member } = written.timestamp;
      const register = this.registers.get(member) ?? new LWWRegister();
      if (register.merge(written) === null) continue;
      this.registers.set(member, register);
      news.set(member, written);
    }
    return news.size === 0 ? null : [...news.values()];
  }

  whole(): readonly Written[] | null {
    const all = [...this.registers.values()].flatMap((one) => one.whole() ?? []);
    return all.length === 0 ? null : all;
  }
}
