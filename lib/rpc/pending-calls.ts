/**
 * The client's half of a pipelined protocol: numbers requests, matches replies to them and times
 * them out. A reply consists of parts. Calls wait while no connection is attached.
 */
import { CodedError } from '../../contracts/failures.ts';

interface CallLimits {
  /** The longest wait for each part of a reply. `expire` returns the call's failure. */
  readonly timeout?: { readonly afterMs: number; readonly expire: () => Error };
  /** Further calls queue, and their timeout starts when they leave the queue. */
  readonly openCountMax?: number;
}

interface Call<Request, Part> extends PromiseWithResolvers<Part[]> {
  readonly request: Request;
  parts: Part[];
  timer?: NodeJS.Timeout;
}

type Send<Request> = (id: number, request: Request) => void;

export class PendingCalls<Request, Part = unknown> {
  readonly #limits: CallLimits;
  readonly #open = new Map<number, Call<Request, Part>>();
  readonly #queued: Call<Request, Part>[] = [];
  #send: Send<Request> | null = null;
  #endReason: Error | null = null;
  #lastId = 0;

  constructor(limits: CallLimits = {}) {
    this.#limits = limits;
  }

  isEnded(): boolean {
    return this.#endReason !== null;
  }

  isWaiting(): boolean {
    return this.#open.size > 0;
  }

  newId(): number {
    this.#lastId += 1;
    return this.#lastId;
  }

  /** Returns the parts of the reply. A request that cannot be encoded is `input/invalid`. */
  call(request: Request): Promise<Part[]> {
    if (this.#endReason !== null) return Promise.reject(this.#endReason);
    const call: Call<Request, Part> = { request, parts: [], ...Promise.withResolvers<Part[]>() };
    if (this.#open.size < (this.#limits.openCountMax ?? Infinity)) this.#start(call);
    else this.#queued.push(call);
    return call.promise;
  }

  /** Sends the open calls, and all later ones, over a new connection. */
  attach(send: Send<Request>): void {
    this.#send = send;
    for (const [id, { request }] of new Map(this.#open)) this.#transmit(id, request);
  }

  /**
   * The connection is gone, so the outcome of every open call is unknown. `failureOf` returns null
   * for a request that is safe to repeat on the next connection.
   */
  detach(failureOf: (request: Request) => Error | null): void {
    this.#send = null;
    for (const [id, call] of new Map(this.#open)) {
      const failure = failureOf(call.request);
      if (failure === null) call.parts = [];
      else this.fail(id, failure);
    }
  }

  /** Adds to a reply. One that comes after its timeout is dropped. */
  receive(id: number, parts: readonly Part[], { more } = { more: false }): void {
    const call = this.#open.get(id);
    call?.parts.push(...parts);
    if (more) call?.timer?.refresh();
    else if (call !== undefined) this.#remove(id)?.resolve(call.parts);
  }

  fail(id: number, error: Error): void {
    this.#remove(id)?.reject(error);
  }

  /** Fails all present and future calls. The first reason stays. */
  end(reason: Error): void {
    this.#endReason ??= reason;
    for (const { reject } of this.#queued.splice(0)) reject(reason);
    this.detach(() => reason);
  }

  #start(call: Call<Request, Part>): void {
    const { timeout } = this.#limits;
    const id = this.newId();
    if (timeout) call.timer = setTimeout(() => this.fail(id, timeout.expire()), timeout.afterMs);
    this.#open.set(id, call);
    this.#transmit(id, call.request);
  }

  #transmit(id: number, request: Request): void {
    try {
      this.#send?.(id, request);
    } catch (error) {
      this.fail(id, new CodedError('input/invalid', (error as Error).message, error));
    }
  }

  #remove(id: number): Call<Request, Part> | undefined {
    const call = this.#open.get(id);
    clearTimeout(call?.timer);
    const next = this.#open.delete(id) ? this.#queued.shift() : undefined;
    if (next !== undefined) this.#start(next);
    return call;
  }
}
