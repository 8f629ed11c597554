/** How an adapter talks to its provider: wrapped requests and waits under one abort signal. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { CloudAdapter, CloudFinding } from '../contracts/cloud/adapter.ts';
import { CloudError, isCloudError } from '../contracts/cloud/errors.ts';
import type { CloudErrorKind } from '../contracts/cloud/errors.ts';
import { formatMillis } from '../contracts/units.ts';
import type { CloudRequest, Rate, Send } from './wrappers.ts';

/** What a provider's folder supplies. */
export interface Provider {
  /** Classifies an error of the SDK. `not-found` is the provider's word on that very resource. */
  toCloudError(error: unknown, operation: string): CloudError;
  rateOf(operation: string): Rate;
  methods(session: Session): Omit<CloudAdapter, 'provider' | 'withSignal' | 'awaitListings'>;
}

/** Not every SDK has a timeout. This one lets the upload window pass at 2 Mbit/s. */
export const requestMsMax = 180_000;
/** The first snapshot or import of a large disk takes hours. */
const waitMsMax = 24 * 3_600_000;
/** How long a guest may take to shut down. */
export const shutdownMsMax = 10 * 60_000;
const poll = { firstPauseMs: 50, pauseMsMax: 5_000 };

type Call<T> = (signal: AbortSignal) => Promise<T>;

export class Session {
  readonly signal: AbortSignal;
  readonly lagMs: number;
  readonly #send: Send;
  readonly #provider: Provider;

  constructor(parts: { send: Send; provider: Provider; signal: AbortSignal; lagMs: number }) {
    this.#send = parts.send;
    this.#provider = parts.provider;
    this.signal = parts.signal;
    this.lagMs = parts.lagMs;
  }

  read<T>(operation: string, call: Call<T>): Promise<T> {
    return this.#request(operation, 'read', call);
  }

  /** Sends an idempotent request. */
  change<T>(operation: string, call: Call<T>): Promise<T> {
    return this.#request(operation, 'change', call);
  }

  /**
   * For calls without an idempotency token: sends `create` only while `find` sees nothing. A crash
   * within the listing lag can still make a duplicate, which carries the tags and is swept.
   */
  async findOrCreate<T>(
    operation: string, find: () => Promise<T | undefined>, create: Call<unknown>,
  ): Promise<T> {
    const found = await find();
    if (found !== undefined) return found;
    for (let attempt = 1; ; attempt += 1) {
      const lost = await this.#request(operation, 'create', create).then(() => null, (error) => {
        if (isCloudError(error, 'unknown-outcome')) return error;
        throw error;
      });
      if (lost === null) return await this.until(`the result of ${operation}`, find, shutdownMsMax);
      const made = await this.poll(find, this.lagMs);
      if (made !== undefined) return made;
      if (attempt === 5) throw lost;
    }
  }

  /** Repeats `check` with growing pauses until it returns a value; undefined on timeout. */
  async poll<T>(check: () => Promise<T | undefined | false>, timeoutMs: number):
  Promise<T | undefined> {
    const deadlineMs = performance.now() + timeoutMs;
    for (let pauseMs = poll.firstPauseMs; ; pauseMs = Math.min(pauseMs * 1.5, poll.pauseMsMax)) {
      const isLast = performance.now() >= deadlineMs;
      const result = await check();
      if (result !== undefined && result !== false) return result;
      if (isLast) return undefined;
      await sleep(pauseMs, undefined, { signal: this.signal });
    }
  }

  async until<T>(what: string, check: () => Promise<T | undefined | false>, timeoutMs = waitMsMax):
  Promise<T> {
    const result = await this.poll(check, timeoutMs);
    if (result !== undefined) return result;
    throw new CloudError('not-yet', `waited ${formatMillis(timeoutMs)} for ${what}`);
  }

  #request<T>(operation: string, effect: CloudRequest<T>['effect'], call: Call<T>): Promise<T> {
    const send = async (): Promise<T> => {
      this.signal.throwIfAborted();
      const { promise: ended, reject } = Promise.withResolvers<never>();
      const request = new AbortController();
      // Some SDK calls ignore the signal, so the race ends the wait for them.
      const end = (): void => {
        reject(new CloudError('unknown-outcome', `${operation} got no answer in time`));
        request.abort();
      };
      const timer = setTimeout(end, requestMsMax);
      this.signal.addEventListener('abort', end);
      try {
        return await Promise.race([call(request.signal), ended]);
      } catch (error) {
        this.signal.throwIfAborted();
        if (isCloudError(error)) throw error;
        throw failedLookUp(error, operation) ?? this.#provider.toCloudError(error, operation);
      } finally {
        clearTimeout(timer);
        this.signal.removeEventListener('abort', end);
      }
    };
    return this.#send({ operation, effect, signal: this.signal, send });
  }
}

/** A VPN or a filtering resolver denies names that exist, so this says nothing of a resource. */
function failedLookUp(error: unknown, operation: string): CloudError | undefined {
  if (!(error instanceof Error)) return undefined;
  const { code, message, cause } = error as NodeJS.ErrnoException;
  if (code !== 'ENOTFOUND' && code !== 'EAI_AGAIN') return failedLookUp(cause, operation);
  return new CloudError('unknown-outcome', `${describeError(operation, '', message)}; `
    + 'check the cloud worker\'s DNS, and the region and names in the cloud\'s settings', code);
}

const unless = <T>(request: Promise<T>, isExpected: (error: CloudError) => boolean) =>
  request.catch((error: unknown) => {
    if (isCloudError(error) && isExpected(error)) return undefined;
    throw error;
  });

/** Resolves to undefined if the resource does not exist. */
export const ifFound = <T>(request: Promise<T>): Promise<T | undefined> =>
  unless(request, ({ kind }) => kind === 'not-found');

/** Resolves to undefined if the identity lacks the right, as one with an older role may. */
export const ifAllowed = <T>(request: Promise<T>): Promise<T | undefined> =>
  unless(request, ({ kind }) => kind === 'denied');

/** Resolves to undefined if the provider answers with one of these codes. */
export const ignoring = <T>(request: Promise<T>, ...codes: string[]): Promise<T | undefined> =>
  unless(request, ({ providerCode }) => codes.includes(providerCode));

/** A value that the provider's API always returns, although its SDK types it as optional. */
export function present<T>(value: T | null | undefined, what: string): T {
  if (value !== undefined && value !== null) return value;
  throw new CloudError('unknown-outcome', `the provider's answer lacks ${what}`);
}

/** Runs checks that throw a CloudError, and returns what they found. */
export async function findings(...checks: (() => Promise<unknown>)[]): Promise<CloudFinding[]> {
  const found = await Promise.all(checks.map((check) => check().then(() => [], (error) => {
    if (isCloudError(error)) return [{ kind: error.kind, detail: error.detail }];
    throw error;
  })));
  return found.flat();
}

/** An error's text without query strings, which hold the secret part of a signed URL. */
export const describeError = (operation: string, code: string, message: string): string =>
  [operation, code, message.replaceAll(/(https?:\/\/[^\s?"']*)\?[^\s"']*/g, '$1').slice(0, 600)]
    .filter((part) => part !== '').join(': ');

/**
 * The kind that an HTTP status implies. Without a status, the connection failed. A 404 may come
 * from a proxy or mean a missing parent, so only a provider's own code can give `not-found`.
 */
export function kindOfStatus(status: number | undefined): CloudErrorKind {
  if (status === undefined || status >= 500 || status === 408 || status < 400) {
    return 'unknown-outcome';
  }
  const kinds: Record<number, CloudErrorKind> =
    { 401: 'credentials', 403: 'denied', 404: 'unknown-outcome', 429: 'throttled' };
  return kinds[status] ?? 'rejected';
}
