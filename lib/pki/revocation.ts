/**
 * Certificate revocation. The authority writes `revoked.json`, and every process reloads it when it
 * changes. The authority signs the list, so a copy on another host can't be forged; an unreadable
 * or unsigned list is refused and the last valid one stays in force. The transport therefore does
 * not matter: the ledger distributes it (revocation-feed.ts), or an operator copies it.
 *
 * File: `{version:1, serials:[hex…], entries:[…], issuedAtMs, signature}`; a reader that needs no
 * details uses only `serials`.
 */
import { verify, type X509Certificate } from 'node:crypto';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { identityUri } from '../../contracts/identity.ts';
import type { Identity } from '../../contracts/identity.ts';
import { publicFileMode, writeFileAtomically } from '../atomic-file.ts';
import { withLockFile } from '../lock-file.ts';
import { readAuthorityKey, signWith } from './authority-key.ts';
import {
  listCertificates, openAuthority, validDaysMax, type IssuedCertificate,
} from './certificates.ts';
import { readGaps } from './record-gaps.ts';
import { readAllRoots, readRoots } from './roots.ts';

/** Certificates live at most 825 days: more revoked ones than this are a mistake. */
const revokedCountMax = 100_000;
/** Limit of an unpacked list: about 6,000 revoked certificates, which still fit one frame. */
export const listBytesMax = 4 * 1024 * 1024;
/** An expired certificate is refused without a list, except where a clock is far behind. */
export const expiredKeptMs = 30 * 86_400_000;
/** Interval at which an idle process checks the file. */
const pollEveryMs = 1_000;

const serialText = z.string().regex(/^[0-9a-f]{2,40}$/);
/** Counts first: a few compressed bytes can hold millions of items, each with its own complaint. */
const listOf = <Item extends z.ZodType>(item: Item) =>
  z.array(z.unknown()).max(revokedCountMax).pipe(z.array(item as z.ZodType<z.output<Item>>));
const revokedFile = z.strictObject({
  version: z.literal(1),
  issuedAtMs: z.number(),
  serials: listOf(serialText),
  entries: listOf(z.strictObject({
    serial: serialText, identity: z.string(), reason: z.string(), atMs: z.number(),
  })),
  signature: z.string(),
});
type RevokedFile = z.infer<typeof revokedFile>;

/** Compresses a list for transfer; every serial appears in it twice. */
export const packRevocations = (text: string): string => brotliCompressSync(text, {
  params: { [constants.BROTLI_PARAM_QUALITY]: 5 },
}).toString('base64');

function unpackRevocations(packed: string): string {
  try {
    return brotliDecompressSync(Buffer.from(packed, 'base64'), { maxOutputLength: listBytesMax })
      .toString('utf8');
  } catch (error) {
    throw new CodedError('input/invalid',
      `no revocation list, or one of more than ${listBytesMax} bytes`, error);
  }
}

const signedPart = ({ version, issuedAtMs, serials, entries }: Omit<RevokedFile, 'signature'>) =>
  Buffer.from(JSON.stringify([version, issuedAtMs, serials,
    entries.map(({ serial, identity, reason, atMs }) => [serial, identity, reason, atMs])]));

function parseJson(path: string, text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw new CodedError('input/invalid', `${path}: not JSON`, error);
  }
}

const isSignedBy = ({ signature, ...rest }: RevokedFile, roots: readonly X509Certificate[]) =>
  roots.some(({ publicKey }) =>
    verify('sha256', signedPart(rest), publicKey, Buffer.from(signature, 'base64')));

/** A stored list may be older than a rotation, so retired roots count for it. */
const rootsOfStored = async (dir: string) => readAllRoots((await openAuthority(dir)).caPath);

function parseRevoked(path: string, text: string, roots: readonly X509Certificate[]): RevokedFile {
  const parsed = revokedFile.safeParse(parseJson(path, text));
  if (!parsed.success) {
    throw new CodedError('input/invalid',
      `${path}: ${z.prettifyError({ issues: parsed.error.issues.slice(0, 3) }).slice(0, 300)}`);
  }
  if (!isSignedBy(parsed.data, roots)) {
    throw new CodedError('input/invalid', `${path}: the authority did not sign this list`);
  }
  return parsed.data;
}

async function writeRevoked(
  dir: string, nowMs: number, entries: RevokedFile['entries'],
): Promise<void> {
  const unsigned = {
    version: 1 as const, issuedAtMs: nowMs, serials: entries.map(({ serial }) => serial), entries,
  };
  const key = await readAuthorityKey(dir);
  const signature = (await signWith(key, signedPart(unsigned))).toString('base64');
  await writeFileAtomically({
    path: join(dir, 'revoked.json'),
    data: `${JSON.stringify({ ...unsigned, signature }, null, 1)}\n`,
    mode: publicFileMode,
  });
}

/** Serializes changes of the authority, so that no renewal slips past a revocation. */
export const withAuthorityLock = <T>(dir: string, action: () => Promise<T>): Promise<T> =>
  withLockFile(join(dir, 'revoked.lock'), action);

/** Writes an empty list unless one exists; every process needs one at start. */
export async function createRevocationList(
  { dir, nowMs }: { readonly dir: string; readonly nowMs: number },
): Promise<string> {
  const path = join(dir, 'revoked.json');
  if (existsSync(path)) return path;
  await withAuthorityLock(dir, async () => {
    if (!existsSync(path)) await writeRevoked(dir, nowMs, []);
  });
  return path;
}

export interface RevocationRequest {
  readonly dir: string;
  /** One serial (hex), or all certificates of an identity (`role/name`). */
  readonly of: { readonly serial: string } | { readonly identity: string };
  readonly reason: string;
  readonly nowMs: number;
  /** Serials that stay valid, e.g. the new one of a rotation. */
  readonly except?: readonly string[];
}

/**
 * Says until when the list needs an entry. Revoking an expired certificate frees a host's name, so
 * that entry is needed for a while too.
 */
export function entryRetention(
  issued: readonly IssuedCertificate[],
): (entry: RevokedFile['entries'][number]) => number {
  const ends = new Map(issued.map(({ serial, notAfterMs }) => [serial, notAfterMs]));
  return ({ serial, atMs }) =>
    Math.max(atMs, ends.get(serial) ?? atMs + validDaysMax * 86_400_000) + expiredKeptMs;
}

/** A restored authority must take the operator's word that it issued a serial. */
const unrecorded = (dir: string, of: RevocationRequest['of']) =>
  ('serial' in of && /^[4-7][0-9a-f]{31}$/i.test(of.serial) && readGaps(dir).length > 0
    ? [{ serial: of.serial.toLowerCase(), identity: 'unknown' }] : []);

/**
 * Revokes certificates and returns the newly revoked serials. A serial stands for its key, so
 * earlier and later renewals are revoked with it. Idempotent.
 */
export async function revokeCertificates(
  { dir, of, reason, nowMs, except = [] }: RevocationRequest,
): Promise<readonly string[]> {
  await openAuthority(dir);
  await createRevocationList({ dir, nowMs });
  return withAuthorityLock(dir, async () => {
    const issued = await listCertificates(dir);
    const keyIds = new Set(issued.filter((one) => ('serial' in of
      ? one.serial === of.serial.toLowerCase()
      : identityUri(one.identity) === `novacron://${of.identity}`)).map(({ keyId }) => keyId));
    const chosen = keyIds.size === 0 ? unrecorded(dir, of)
      : issued.filter((one) => keyIds.has(one.keyId) && !except.includes(one.serial))
        .map(({ serial, identity }) => ({ serial, identity: identityUri(identity) }));
    if (chosen.length === 0) {
      const what = 'serial' in of ? `serial ${of.serial}` : of.identity;
      throw new CodedError('input/invalid',
        `${what.slice(0, 80)}: this authority issued no such certificate; `
          + 'see `novacron cert list`');
    }
    const { entries, issuedAtMs } = await readRevocations(dir);
    const keptUntilMs = entryRetention(issued);
    const kept = entries.filter((entry) => keptUntilMs(entry) >= nowMs);
    const known = new Set(kept.map(({ serial }) => serial));
    // Long-expired ones stay off the list. The clock may be far ahead, so they must also have ended
    // before the newest began. That one is always listed, because it holds a host's name.
    const newest = issued.find(({ serial }) => serial === chosen.at(-1)!.serial);
    const cutoffMs = Math.min(nowMs - expiredKeptMs, newest?.notBeforeMs ?? 0);
    const expired = new Set(issued.flatMap((one) => (one.notAfterMs < cutoffMs ? one.serial : [])));
    const fresh = chosen.filter(({ serial }) => !known.has(serial) && !expired.has(serial));
    // Later than the one before, also in the same millisecond or when the clock was set back.
    await writeRevoked(dir, Math.max(nowMs, issuedAtMs + 1), [
      ...kept, ...fresh.map((one) => ({ ...one, reason, atMs: nowMs })),
    ]);
    return fresh.map(({ serial }) => serial);
  });
}

/**
 * Adds the entries of another of this authority's lists, which a restore has made it forget. The
 * result is newer than both. Throws `input/invalid` if the authority did not sign that list.
 */
export async function mergeRevocations(
  { dir, packed, nowMs }: { readonly dir: string; readonly packed: string; readonly nowMs: number },
): Promise<void> {
  const other = parseRevoked(
    'a received revocation list', unpackRevocations(packed), await rootsOfStored(dir));
  await withAuthorityLock(dir, async () => {
    const own = await readRevocations(dir);
    const known = new Set(own.serials);
    const lacking = other.entries.filter(({ serial }) => !known.has(serial));
    if (lacking.length === 0 && other.issuedAtMs <= own.issuedAtMs) return;
    // A key that was revoked then may have been renewed since.
    const issued = await listCertificates(dir);
    const keyOf = new Map(issued.map(({ serial, keyId }) => [serial, keyId]));
    const byKey = new Map(lacking.map((entry) => [keyOf.get(entry.serial), entry]));
    const renewed = issued.flatMap(({ serial, keyId }) => {
      const entry = byKey.get(keyId);
      return entry === undefined || known.has(serial) || other.serials.includes(serial)
        ? [] : [{ ...entry, serial }];
    });
    await writeRevoked(dir, Math.max(nowMs, own.issuedAtMs + 1, other.issuedAtMs + 1),
      [...own.entries, ...lacking, ...renewed]);
  });
}

/** The list that connections are checked against. Each call reloads the file if it changed. */
export interface RevocationList {
  isRevoked(serial: string): boolean;
  /**
   * Time of the latest revocation for that identity, or when this process learned of it, in ms
   * since 1970; null if there is none. The identity may have another, valid certificate.
   */
  revokedAtMs(identity: Identity): number | null;
  /** Calls the listener after each change, checked once a second. Returns a stop function. */
  onChange(listener: () => void): () => void;
  /** All revoked serials, for components that do their own checking. */
  revokedSerials(): readonly string[];
  /** Issue time of the list in force; of two lists the later one wins. */
  issuedAtMs(): number;
  /** The list in force, packed for distribution. */
  packed(): string;
  /**
   * Applies and stores a received list; returns false if it is not newer. Throws `input/invalid` if
   * the authority did not sign it (nothing changes), and `host/files` if it can't be stored (it
   * applies until this process exits).
   */
  take(packed: string, check?: ListCheck): Promise<boolean>;
}

/** Throws to refuse a newer list. */
export type ListCheck = (serials: ReadonlySet<string>, roots: readonly X509Certificate[]) => void;

interface ListPlace {
  readonly path: string;
  readonly caPath: string;
  /**
   * Where received lists are stored, for a process that may not write to `path`. By default they
   * replace that file.
   */
  readonly keptPath?: string;
  readonly onProblem?: (error: Error) => void;
}

/**
 * Opens a list. The first read must succeed, else it throws `input/invalid`. Later, a broken file
 * is reported once to `onProblem` and the last valid list stays in force.
 */
export function openRevocationList(place: ListPlace): RevocationList {
  try {
    return new FollowedFile(place);
  } catch (error) {
    throw error instanceof CodedError ? error : new CodedError('input/invalid',
      `${place.path}: no readable revocation list; \`novacron cert init\` creates one`, error);
  }
}

class FollowedFile implements RevocationList {
  private readonly place: ListPlace;
  /** Of the file that was read last. */
  private stamp = '';
  private text = '';
  private packedText: string | null = null;
  private current: RevokedFile | null = null;
  private serials: ReadonlySet<string> = new Set();
  private readonly revokedAt = new Map<string, number>();
  private lastProblem = '';
  private writing: Promise<void> = Promise.resolve();

  constructor(place: ListPlace) {
    this.place = place;
    this.read();
    if (place.keptPath !== undefined) this.readKept(place.keptPath);
  }

  private readKept(path: string): void {
    if (!existsSync(path)) return;
    try {
      const text = readFileSync(path, 'utf8');
      const kept = parseRevoked(path, text, readAllRoots(this.place.caPath));
      if (kept.issuedAtMs > this.issuedAtMs()) this.hold(kept, text);
    } catch (error) {
      this.place.onProblem?.(error as Error);
    }
  }

  private presentStamp(): string {
    const { mtimeNs, ino, size } = statSync(this.place.path, { bigint: true });
    return `${mtimeNs}/${ino}/${size}`;
  }

  private read(): void {
    const { path } = this.place;
    this.stamp = this.presentStamp();
    const text = readFileSync(path, 'utf8');
    if (text === this.text) return;
    const next = parseRevoked(path, text, readAllRoots(this.place.caPath));
    if (this.current !== null && next.issuedAtMs < this.current.issuedAtMs) {
      throw new CodedError('input/invalid', `${path}: older than the list in force`);
    }
    this.hold(next, text);
  }

  private hold(next: RevokedFile, text: string): void {
    for (const { serial, identity, atMs } of next.entries) {
      if (this.serials.has(serial)) continue;
      // The authority's clock need not be ours.
      const sinceMs = this.current === null ? atMs : Date.now();
      this.revokedAt.set(identity, Math.max(sinceMs, this.revokedAt.get(identity) ?? 0));
    }
    this.current = next;
    this.text = text;
    this.serials = new Set(next.serials);
    this.packedText = null;
  }

  private refresh(): void {
    try {
      if (this.presentStamp() !== this.stamp) this.read();
    } catch (error) {
      const problem = error instanceof Error ? error : new Error(String(error));
      if (this.lastProblem !== problem.message) this.place.onProblem?.(problem);
      this.lastProblem = problem.message;
    }
  }

  isRevoked(serial: string): boolean {
    this.refresh();
    return this.serials.has(serial.toLowerCase());
  }

  revokedAtMs(identity: Identity): number | null {
    this.refresh();
    return this.revokedAt.get(identityUri(identity)) ?? null;
  }

  onChange(listener: () => void): () => void {
    let last = this.current;
    const timer = setInterval(() => {
      this.refresh();
      if (this.current === last) return;
      last = this.current;
      listener();
    }, pollEveryMs);
    timer.unref();
    return () => clearInterval(timer);
  }

  revokedSerials(): readonly string[] {
    this.refresh();
    return [...this.serials];
  }

  issuedAtMs(): number {
    this.refresh();
    return this.current?.issuedAtMs ?? 0;
  }

  packed(): string {
    this.refresh();
    // A thousand hosts ask for the same one in the same second.
    return this.packedText ??= packRevocations(this.text);
  }

  async take(packed: string, check?: ListCheck): Promise<boolean> {
    if (packed === this.packed()) return false;
    const text = unpackRevocations(packed);
    const roots = readRoots(this.place.caPath);
    const next = parseRevoked('a received revocation list', text, roots);
    if (next.issuedAtMs <= this.issuedAtMs()) return false;
    check?.(new Set(next.serials), roots);
    this.hold(next, text);
    const path = this.place.keptPath ?? this.place.path;
    // One after the other, so that the newest is what stays.
    const written = this.writing.then(
      () => writeFileAtomically({ path, data: this.text, mode: publicFileMode }));
    this.writing = written.catch(() => undefined);
    await written.catch((error: unknown) => {
      throw new CodedError('host/files',
        `${path} can't be written: the new list is in force until this process ends`, error);
    });
    return true;
  }
}

/** The list in the authority's directory. */
export async function readRevocations(dir: string): Promise<RevokedFile> {
  const path = join(dir, 'revoked.json');
  return parseRevoked(path, await readFile(path, 'utf8'), await rootsOfStored(dir));
}

/** Signs the list with the root that signs now, unless it has. The caller holds the lock. */
export async function signRevocationsAgain(dir: string, nowMs: number): Promise<void> {
  const [own, { roots }] = [await readRevocations(dir), await openAuthority(dir)];
  if (isSignedBy(own, [roots[0]])) return;
  await writeRevoked(dir, Math.max(nowMs, own.issuedAtMs + 1), own.entries);
}

/**
 * Signs a new list if the authority's own lacks one of `entries`, or if the packed list `published`
 * does and would win by its time. It also takes the entries of `published` that are still needed.
 */
export const extendRevocations = ({ dir, entries, published, nowMs }: {
  readonly dir: string; readonly entries: RevokedFile['entries'];
  readonly published: string | null; readonly nowMs: number;
}): Promise<void> => withAuthorityLock(dir, async () => {
  const own = await readRevocations(dir);
  const other = published === null ? own : parseRevoked(
    "the ledger's list", unpackRevocations(published), await rootsOfStored(dir));
  const keptUntilMs = entryRetention(await listCertificates(dir));
  const all = new Map([...other.entries.filter((entry) => keptUntilMs(entry) >= nowMs), ...entries]
    .map((entry) => [entry.serial, entry]));
  const lackedBy = ({ serials }: RevokedFile) => {
    const known = new Set(serials);
    return [...all.values()].filter(({ serial }) => !known.has(serial));
  };
  const wouldWin = other.issuedAtMs >= own.issuedAtMs && lackedBy(other).length > 0;
  if (lackedBy(own).length === 0 && !wouldWin) return;
  await writeRevoked(dir, Math.max(nowMs, own.issuedAtMs + 1, other.issuedAtMs + 1), [
    ...own.entries,
    ...lackedBy(own).map(({ serial, identity, reason, atMs }) =>
      ({ serial, identity, reason, atMs })),
  ]);
});
