/**
 * Ledger client for runners and commands: one connection with pipelined requests. A long-lived
 * client (`connectLedger`) reconnects with backoff, repeats reads, reports an event that may have
 * been sent as `ownership/unreachable`, and resumes watches at the current entry. A short-lived
 * client (`openLedger`) fails for good when its connection ends.
 */
import { dirname } from 'node:path';
import type { TLSSocket } from 'node:tls';
import type { HostJournal } from '../../contracts/edge/journal.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { HeldVm, RestoreView } from '../../contracts/ledger/restore.ts';
import type {
  LedgerGroupView, LedgerKeeping, OwnerProof, VmKey,
} from '../../contracts/ledger-group.ts';
import type {
  HostView, Ledger, MigrationEnd, Verdict, VmEntry,
} from '../../contracts/ownership.ts';
import type { ProjectEntry } from '../../contracts/api/project.ts';
import type { LedgerRecord } from '../../contracts/api/records.ts';
import type { RepositoryEntry } from '../../contracts/recovery/repository.ts';
import type { VolumePermit } from '../../contracts/guest/volume-permit.ts';
import type { ReportReply, Reports } from '../../contracts/status/reports.ts';
import { EntryQueue } from './entry-queue.ts';
import { encodeFrame, onMessages } from '../../lib/rpc/frames.ts';
import { backupOfParts } from './backup.ts';
import { firewallQueryCountMax, type FirewallAnswer } from '../../contracts/firewall/rules.ts';
import { dropWhenReplaced, findLeader, isUnanswered, type Dial } from './leader-search.ts';
import { placesOf } from '../../lib/control-plane/machine-list.ts';
import { vmQueries } from './vm-queries.ts';
import { parseServerMessage, wireVersion } from '../../lib/rpc/ledger-wire.ts';
import type { ClientRequest, ServerMessage, WirePosition } from '../../lib/rpc/ledger-wire.ts';
import { PendingCalls } from '../../lib/rpc/pending-calls.ts';
import { errorOf } from '../../lib/rpc/wire-failure.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import { connectTls, endWhenRevoked } from '../../lib/pki/tls.ts';
import type { TlsMaterial } from '../../lib/pki/tls.ts';

/** A reply takes a millisecond; this long means that the ledger is unreachable. */
const requestTimeoutMsDefault = 5_000;
/** A restored ledger takes the reports of its hosts one after another. */
const greetingTimeoutMs = 30_000;
const connectTimeoutMs = 3_000;
/** An election takes 1 to 2 s, and twice that after a split vote. */
const electionMsMax = 5_000;
/** This long before a request would time out, the client looks for another leader. */
const lookAheadMs = 3_500;
const backoffFirstMs = 50;
const backoffMsMaxDefault = 1_000;
const keepAliveAfterMs = 5_000;

/** The logger of this client; a pino logger fits. */
export interface ClientLog {
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
}

interface Place {
  readonly address: string;
  readonly port: number;
}

/** A host's part in noticing and repairing an old ledger. */
export interface HostGreeter {
  /** Runs on each new connection. Other requests wait until it resolves. */
  greet(ask: (request: ClientRequest) => Promise<unknown[]>): Promise<void>;
  /** Called before the reply that carried the position is handed on. */
  notePosition(position: WirePosition): void;
}

export interface LedgerConnection extends Place {
  /** Other members of a replicated ledger. Only the leader listens. */
  readonly others?: readonly Place[];
  /** The folder with the list of control machines. Default: that of `tls.caPath`. */
  readonly listDir?: string | undefined;
  readonly tls: TlsMaterial;
  readonly revoked: RevocationList;
  /** Name in the ledger's certificate; any ledger of the installation when not given. */
  readonly ledgerName?: string;
  readonly localAddress?: string;
  readonly logger?: ClientLog;
  readonly requestTimeoutMs?: number;
  /** Longest pause between two connection attempts; default 1 s. */
  readonly backoffMsMax?: number;
  readonly greeter?: HostGreeter;
}

interface Watch {
  readonly vm: string;
  readonly queue: EntryQueue;
  lastText: string | null;
}

const isOutdated = (error: unknown): boolean =>
  error instanceof CodedError && error.code === 'ownership/outdated';

/** A `catch` handler that stands in for the answer of a ledger that does not know the request. */
const ifOutdated = <const Value>(value: Value) => (error: unknown): Value => {
  if (isOutdated(error)) return value;
  throw error;
};

const ledgerOf = (client: LedgerClient): Ledger & LedgerKeeping => ({
  propose: async (events) =>
    await client.ask({ op: 'propose', events }) as readonly Verdict[],
  readVm: async (vm) => (await client.ask({ op: 'read-vm', vm }))[0] as VmEntry | null,
  ...vmQueries((request) => client.ask(request)),
  listRepositories: async (vm) =>
    (await client.ask({ op: 'read-repositories', vm }).catch(ifOutdated(null))
      ?? await client.ask({ op: 'list-repositories' })) as RepositoryEntry[],
  readVmKey: async (vm, keyId) => (await client.ask({ op: 'read-vm-key', vm, keyId }))[0] as VmKey,
  listProjects: async () => await client.ask({ op: 'list-projects' }) as ProjectEntry[],
  readRecords: async (query) => {
    const [revision, ...records] = await client.ask({ op: 'read-records', ...query });
    return { revision: revision as string, records: records as LedgerRecord[] };
  },
  readFirewalls: async (queries) => {
    const answers: FirewallAnswer[] = [];
    for (let at = 0; at < queries.length; at += firewallQueryCountMax) {
      const pieces = await client.ask(
        { op: 'read-firewalls', queries: queries.slice(at, at + firewallQueryCountMax) });
      answers.push(...JSON.parse(pieces.join('')) as FirewallAnswer[]);
    }
    return answers;
  },
  migrationEnd: async (migration) =>
    (await client.ask({ op: 'migration-end', migration }))[0] as MigrationEnd | null,
  readGroup: async () => (await client.ask({ op: 'read-group' }))[0] as LedgerGroupView | null,
  changeMembers: async (voters) =>
    (await client.ask({ op: 'change-members', voters: [...voters] }))[0] as LedgerGroupView,
  transferLead: async (to) =>
    (await client.ask({ op: 'transfer-lead', to }))[0] as LedgerGroupView,
  reconcile: async (request = { without: [], keep: [], forget: [] }) => {
    const [view, ...held] = await client.ask({ op: 'reconcile', ...request });
    return { ...view as RestoreView, held: held as HeldVm[] };
  },
  updateCopy: async (copy) =>
    await client.ask({ op: 'report-copies', copies: [copy], isLast: true }) as VmName[],
  takeBackup: async () => backupOfParts(await client.ask({ op: 'take-backup' })),
  proveOwner: async (vm) =>
    (await client.ask({ op: 'prove-owner', vm }))[0] as OwnerProof | null,
  volumePermits: async (queries) =>
    await client.ask({ op: 'volume-permits', queries: [...queries] }) as (VolumePermit | null)[],
  publishRevocations: async (list) =>
    (await client.ask({ op: 'publish-revocations', list }))[0] === true,
  newerRevocations: async (thanMs) =>
    (await client.ask({ op: 'newer-revocations', thanMs }))[0] as string | null,
  listHeartbeats: async () => await client.ask({ op: 'list-heartbeats' }).catch((error) =>
    (isOutdated(error) ? client.ask({ op: 'list-hosts' }) : Promise.reject(error as Error)),
  ) as HostView[],
  pollHost: async (after) => {
    const [index, ...entries] = await client.ask({ op: 'poll-host', after });
    return index === undefined ? null : { index: index as number, entries: entries as VmEntry[] };
  },
  reportHealth: (problems) => client.ask({ op: 'report-health', problems: [...problems] }).then(
    ([nowMs]) => nowMs as number, ifOutdated(null)),
  reportStatus: (report) => client.ask({ op: 'report-status', report })
    .then(([reply]) => reply as ReportReply, ifOutdated('outdated')),
  readReports: (kind, vms) => client.ask({ op: 'read-reports', kind, vms })
    .then((items) => items as Reports[typeof kind][], ifOutdated(null)),
  readJournal: async (host) =>
    (await client.ask({ op: 'read-journal', host }))[0] as HostJournal | null,
  watchVm: (vm, signal) => client.watch(vm, (onEnd) => new EntryQueue(signal, onEnd)),
  close: async () => client.close(),
});

/**
 * Connects in the background and for as long as it is not closed; each request fails with
 * `ownership/unreachable` when no answer came in `requestTimeoutMs` (default 5 s).
 */
export function connectLedger(connection: LedgerConnection): Ledger & LedgerKeeping {
  const client = new LedgerClient(connection);
  void client.stayConnected();
  return ledgerOf(client);
}

/**
 * Connects once, for a few requests. An unreachable or refusing ledger is an immediate error, and a
 * lost connection fails all later requests. Throws `ownership/unreachable`, `link/refused`,
 * `ownership/role` or `certificate/revoked`; a refused proposal is returned as a verdict. With
 * several control machines, it first waits for the end of an election.
 */
export async function openLedger(
  connection: LedgerConnection, onLost: () => void = () => {},
): Promise<Ledger & LedgerKeeping> {
  const client = new LedgerClient(connection);
  await client.connectOnce(onLost);
  return ledgerOf(client);
}

class LedgerClient {
  private readonly connection: LedgerConnection;
  private readonly calls: PendingCalls<ClientRequest>;
  private readonly watches = new Map<number, Watch>();
  private readonly ended = new AbortController();
  /** The current or most recent address. */
  private place: Place;
  private socket: TLSSocket | null = null;
  /** The calls of a greeting that is under way; no other request is sent meanwhile. */
  private greeting: PendingCalls<ClientRequest> | null = null;
  private heardAtMs = 0;
  private lastProblem: Error | null = null;
  private wakeFromBackoff: () => void = () => {};

  constructor(connection: LedgerConnection) {
    this.connection = connection;
    const { address, port } = connection;
    this.place = { address, port };
    const afterMs = connection.requestTimeoutMs ?? requestTimeoutMsDefault;
    this.calls = new PendingCalls({ timeout: { afterMs, expire: () => this.expire(afterMs) } });
  }

  private get where(): string {
    return `${this.place.address}:${this.place.port}`;
  }

  private unreachable(why: string): CodedError {
    return new CodedError('ownership/unreachable', `${this.where}: ${why}`);
  }

  /** Sends a request as soon as there is a connection, and returns the reply's items. */
  ask(request: ClientRequest): Promise<unknown[]> {
    return this.calls.call(request);
  }

  watch(vm: string, makeQueue: (onEnd: () => void) => EntryQueue): EntryQueue {
    const id = this.calls.newId();
    const queue = makeQueue(() => {
      if (this.watches.delete(id)) this.send(id, { op: 'stop' });
    });
    if (this.calls.isEnded()) queue.end();
    if (queue.isEnded) return queue;
    this.watches.set(id, { vm, queue, lastText: null });
    this.send(id, { op: 'watch-vm', vm });
    return queue;
  }

  /**
   * Drops a connection that has been silent for a whole timeout. After a network outage TCP's
   * retransmission backoff would take as long again, whereas a new connection works at once.
   */
  private expire(afterMs: number): CodedError {
    const isSilent = performance.now() - this.heardAtMs >= afterMs;
    if (isSilent && this.greeting === null) this.socket?.destroy();
    return this.unreachable(this.socket === null
      ? this.lastProblem?.message ?? 'not connected yet' : `no answer in ${afterMs} ms`);
  }

  private send(id: number, request: ClientRequest): void {
    if (this.greeting === null) this.write(id, request);
  }

  private write(id: number, request: ClientRequest): void {
    this.socket?.write(encodeFrame({ version: wireVersion, id, ...request }));
  }

  /** One connection, whose end is the end of this client; throws when there is none to be had. */
  async connectOnce(onLost: () => void): Promise<void> {
    let socket: TLSSocket;
    try {
      socket = await this.connect();
    } catch (error) {
      throw isUnanswered(error)
        ? new CodedError('ownership/unreachable', error.detail, error) : error;
    }
    socket.once('close', onLost);
    this.serve(socket, () => this.end(this.lastProblem instanceof CodedError
      ? this.lastProblem : this.unreachable('it closed the connection, as it does to '
        + 'certificates that are revoked, expired or of another role')));
  }

  /** Connects again and again until it is closed. */
  async stayConnected(): Promise<void> {
    let backoffMs = backoffFirstMs;
    while (!this.calls.isEnded()) {
      try {
        const { promise, resolve } = Promise.withResolvers<void>();
        const socket = await this.connect();
        if (this.calls.isEnded()) return void socket.destroy();
        this.serve(socket, resolve);
        backoffMs = backoffFirstMs;
        await promise;
      } catch (error) {
        if (this.calls.isEnded()) return;
        this.lastProblem = error as Error;
        this.connection.logger?.warn({ err: error, ledger: this.where }, 'cannot reach the ledger');
      }
      if (this.calls.isEnded()) return;
      // Spread, so that the clients of a restarted ledger do not come all at once.
      await this.pause(backoffMs * (0.5 + Math.random() / 2));
      backoffMs = Math.min(backoffMs * 2, this.connection.backoffMsMax ?? backoffMsMaxDefault);
    }
  }

  private pause(forMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, forMs);
      this.wakeFromBackoff = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  /** Read at each use, because control machines come and go. */
  private listed(): readonly Place[] | null {
    const { tls, ledgerName, listDir = dirname(tls.caPath) } = this.connection;
    return ledgerName === undefined ? placesOf(listDir, this.connection) : null;
  }

  private async connect(): Promise<TLSSocket> {
    const { address, port, others = [], backoffMsMax } = this.connection;
    const listed = this.listed() ?? [{ address, port }];
    const unlisted = others.filter((other) =>
      !listed.some((one) => one.address === other.address && one.port === other.port));
    // A client with a backoff of its own is one of thousands.
    const forMs = listed.length > 1 && backoffMsMax === undefined ? electionMsMax : 0;
    const { socket, place } = await findLeader(
      { places: [...listed, ...unlisted], dial: this.dial, forMs, signal: this.ended.signal });
    this.place = place;
    return socket;
  }

  private readonly dial: Dial = ({ address, port }, signal) => {
    const { tls, revoked, ledgerName, localAddress } = this.connection;
    return connectTls({
      host: address, port, material: tls, revoked, signal, timeoutMs: connectTimeoutMs,
      expected: [{ role: 'ledger', ...(ledgerName === undefined ? {} : { name: ledgerName }) }],
      ...(localAddress === undefined ? {} : { localAddress }),
    });
  };

  private serve(socket: TLSSocket, onClosed: () => void): void {
    const { revoked, logger, requestTimeoutMs = requestTimeoutMsDefault } = this.connection;
    socket.setNoDelay(true);
    socket.setKeepAlive(true, keepAliveAfterMs);
    endWhenRevoked({ socket, revoked });
    dropWhenReplaced({
      socket, dial: this.dial,
      quietMs: Math.max(requestTimeoutMs, requestTimeoutMsDefault) - lookAheadMs,
      isWaiting: () => (this.greeting ?? this.calls).isWaiting(),
      others: () => this.listed()?.filter(({ address }) => address !== this.place.address) ?? [],
    });
    socket.on('error', (error) => {
      this.lastProblem = error;
    });
    this.heardAtMs = performance.now();
    socket.on('data', () => { this.heardAtMs = performance.now(); });
    onMessages(socket, (message) => this.take(parseServerMessage(message)));
    socket.once('close', () => {
      if (this.socket === socket) this.lose();
      onClosed();
    });
    this.socket = socket;
    logger?.info({ ledger: this.where }, 'connected to the ledger');
    if (this.connection.greeter === undefined) this.resume();
    else void this.greet(socket, this.connection.greeter);
  }

  private async greet(socket: TLSSocket, greeter: HostGreeter): Promise<void> {
    const calls = new PendingCalls<ClientRequest>({ timeout: {
      afterMs: greetingTimeoutMs, expire: () => this.unreachable('no answer to the greeting') } });
    this.greeting = calls;
    calls.attach((id, request) => this.write(id, request));
    try {
      await greeter.greet((request) => calls.call(request));
      if (this.greeting === calls) this.resume();
    } catch (error) {
      this.lastProblem = error as Error;
      this.connection.logger?.warn({ err: error, ledger: this.where }, 'the greeting failed');
      // A failure that repeats must not make a busy loop.
      setTimeout(() => socket.destroy(), backoffMsMaxDefault).unref();
    }
  }

  private resume(): void {
    this.greeting = null;
    for (const [id, { vm }] of this.watches) this.send(id, { op: 'watch-vm', vm });
    this.calls.attach((id, request) => this.send(id, request));
  }

  private take(message: ServerMessage): void {
    const calls = this.greeting ?? this.calls;
    const watch = this.greeting === null ? this.watches.get(message.id) : undefined;
    if ('error' in message) return calls.fail(message.id, errorOf(message.error));
    if (message.position !== undefined) this.connection.greeter?.notePosition(message.position);
    if (watch === undefined) calls.receive(message.id, message.items, message);
    else for (const item of message.items) pushNew(watch, item);
  }

  /** The connection is gone: proposals on their way are unknown, reads will be asked again. */
  private lose(): void {
    this.socket = null;
    const greeting = this.greeting;
    this.greeting = null;
    // Nothing else was sent on this connection.
    if (greeting !== null) return greeting.end(this.unreachable('the connection broke'));
    this.calls.detach(({ op }) => (op === 'propose'
      ? this.unreachable('the connection broke; the events may have happened') : null));
  }

  close(): void {
    this.end(this.unreachable('this client is closed'));
  }

  private end(reason: CodedError): void {
    this.calls.end(reason);
    this.ended.abort();
    this.greeting?.end(reason);
    for (const { queue } of this.watches.values()) queue.end();
    this.socket?.end();
    this.socket?.destroySoon();
    this.socket = null;
    this.wakeFromBackoff();
  }
}

/** Pushes an entry unless it is the one pushed last: a subscription begins with the present. */
function pushNew(watch: Watch, item: unknown): void {
  const text = JSON.stringify(item);
  if (text === watch.lastText) return;
  watch.lastText = text;
  watch.queue.push(item as VmEntry | null);
}
