/**
 * One member's part in a point of a consistency group. The member's network is shut from before
 * its snapshot until every member has taken one, so no point holds the receipt of a message whose
 * sending another point lacks. No vCPU stops, and no clocks are compared.
 */
import { CodedError } from '../../../../contracts/failures.ts';
import type { GroupStep, TakenPoint } from '../../../../contracts/recovery/protection.ts';
import type { Labels, Quiescer } from './capture-session.ts';

/** How long a member waits for the others to get ready; its regular points wait too. */
const readyMsMax = 2_000;
/** The longest network pause. */
const pauseMsMax = 2_000;

async function isInTime(signal: Promise<void>, timeoutMs: number): Promise<boolean> {
  const late = Promise.withResolvers<boolean>();
  const timer = setTimeout(late.resolve, timeoutMs, false);
  return Promise.race([signal.then(() => true), late.promise]).finally(() => clearTimeout(timer));
}

export class GroupCut {
  readonly id: string;
  readonly #ready = Promise.withResolvers<void>();
  readonly #go = Promise.withResolvers<void>();
  readonly #cut = Promise.withResolvers<void>();
  readonly #release = Promise.withResolvers<void>();
  readonly #point: Promise<TakenPoint>;

  /** A member whose coordinator is late still takes its point, outside the set. */
  constructor({ set, pauseNetwork, takePoint }: {
    readonly set: GroupStep['set'];
    readonly pauseNetwork: (during: () => Promise<Labels>) => Promise<Labels>;
    readonly takePoint: (quiescer: Quiescer) => Promise<TakenPoint>;
  }) {
    this.id = set.id;
    let isInSet = false;
    this.#point = takePoint(async (cut) => {
      this.#ready.resolve();
      if (!await isInTime(this.#go.promise, readyMsMax)) return cut().then(() => ({}));
      return pauseNetwork(async () => {
        await cut();
        this.#cut.resolve();
        isInSet = await isInTime(this.#release.promise, pauseMsMax);
        return isInSet ? { group: set } : {};
      });
    }).then((point) => {
      if (isInSet) return point;
      throw new CodedError('replication/group', `${point.vm} waited too long for the others`);
    });
    this.#point.catch(() => undefined);
  }

  /** Each step resolves when this member has completed it; `release` returns its point. */
  async step(step: GroupStep['step']): Promise<TakenPoint | null> {
    if (step === 'cut') this.#go.resolve();
    if (step !== 'release') {
      await Promise.race([(step === 'cut' ? this.#cut : this.#ready).promise, this.#point]);
      return null;
    }
    this.#release.resolve();
    return this.#point;
  }
}
