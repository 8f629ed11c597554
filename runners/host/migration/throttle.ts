/**
 * Throttles a guest that writes faster than its migration sends, within the request's limit. The
 * engine (native/core) detects that rounds do not converge. This module decides the amount, and
 * lifts the throttle whenever nothing is being copied.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { CodedError } from '../../../contracts/failures.ts';
import { limits } from '../../../contracts/limits.ts';
import type { SourceSnapshot } from '../../data-plane/sessions.ts';

const pollEveryMs = 50;

type Look = Pick<SourceSnapshot, 'state' | 'paused' | 'round' | 'convergence'>;

/** Part of their time that vCPUs lose, and since which round. */
export interface ThrottleStep {
  readonly percent: number;
  readonly round: number;
}

/**
 * Each round that ends above the budget halves the guest's remaining CPU time. The effect cannot be
 * predicted: a guest that is idle half of the time loses nothing in the first step. Pure.
 */
export function nextThrottle(last: ThrottleStep, look: Look, percentMax: number): ThrottleStep {
  const { state, paused, round, convergence } = look;
  if (paused || (state !== 'pre-copy' && state !== 'converged')) return { percent: 0, round };
  if (convergence !== 'flat-above-budget' || state === 'converged' || round === last.round) {
    return last;
  }
  return { percent: Math.min(percentMax, Math.ceil((100 + last.percent) / 2)), round };
}

/** The limit of a request, which any scheduler may have made. Failure: input/invalid. */
export function throttleLimit(percent = 0): number {
  const max = limits.throttlePercentMax;
  if (Number.isInteger(percent) && percent >= 0 && percent <= max) return percent;
  throw new CodedError('input/invalid', `throttlePercentMax is a whole number from 0 to ${max}`);
}

export interface ThrottleOptions {
  /** 0: the guest is never slowed. */
  readonly percentMax: number;
  readonly look: () => Look;
  /** 0 gives the vCPUs all their time back. */
  readonly apply: (percent: number) => Promise<void>;
  readonly log: Logger;
}

/** Follows one session from when it is made until `end`. */
export class Throttle {
  /** The most that was taken so far. */
  peakPercent = 0;
  readonly #options: ThrottleOptions;
  readonly #following: Promise<void>;
  #step: ThrottleStep = { percent: 0, round: 0 };
  #isOver = false;

  constructor(options: ThrottleOptions) {
    this.#options = options;
    this.#following = options.percentMax === 0 ? Promise.resolve() : this.#follow();
  }

  get percent(): number { return this.#step.percent; }
  /** Whether the throttle can still increase, so that the migration may yet converge. */
  get hasRoom(): boolean { return !this.#isOver && this.percent < this.#options.percentMax; }

  /** Resolves when the guest has all its time again. Never fails. */
  end(): Promise<void> {
    this.#isOver = true;
    return this.#following;
  }

  async #follow(): Promise<void> {
    const { percentMax, look, apply, log } = this.#options;
    try {
      while (!this.#isOver) {
        const next = nextThrottle(this.#step, look(), percentMax);
        if (next.percent !== this.percent) {
          await apply(next.percent);
          log.info(next, 'the throttle of the vCPUs changes');
        }
        this.#step = next;
        this.peakPercent = Math.max(this.peakPercent, next.percent);
        await sleep(pollEveryMs);
      }
    } catch (error) {
      log.warn({ error: String(error) }, 'throttling failed; the migration continues without it');
    }
    this.#isOver = true;
    this.#step = { ...this.#step, percent: 0 };
    await apply(0).catch((error: unknown) => {
      log.error({ error: String(error) }, 'the guest may still be slowed');
    });
  }
}
