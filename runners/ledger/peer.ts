/**
 * One connection to the ledger: reads requests, replies in any order, and serves watches. A peer
 * that sends invalid data loses only its connection. A slow reader gets backpressure: its long
 * replies wait, and its watches skip to the newest entry.
 */
import { setImmediate as nextRound } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import type { Logger } from 'pino';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import type { HostName, Identity, MigrationId, Role, VmName } from '../../contracts/identity.ts';
import type { OwnerProof } from '../../contracts/ledger-group.ts';
import type { RecordQuery } from '../../contracts/api/records.ts';
import { controlMachinesRecord } from '../../contracts/ledger/control-machines.ts';
import type { ReconcileRequest } from '../../contracts/ledger/restore.ts';
import type { LedgerEvent, Verdict, VmEntry } from '../../contracts/ownership.ts';
import type { RepositoryEntry } from '../../contracts/recovery/repository.ts';
import { Responder } from '../../lib/rpc/responder.ts';
import { wireFailureOf } from '../../lib/rpc/wire-failure.ts';
import { partsOfBackup } from '../../client/ledger/backup.ts';
import { parseEvents } from '../ownership/event-schema.ts';
import {
  clientMessage, packedBytesMax, unknownQuestion, wireVersion,
} from '../../lib/rpc/ledger-wire.ts';
import type { ClientMessage } from '../../lib/rpc/ledger-wire.ts';
import { isEndpoint } from '../../lib/pki/certificates.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import type { LedgerCore } from './core.ts';
import type { LogKeepers } from './decision-log.ts';
import { HostSession, type RestoreParts } from './host-session.ts';
import { entryFor, repositoriesFor } from './host-sight.ts';
import { firewallsFor } from './records/firewall-reads.ts';
import { recordsFor } from './records/record-reads.ts';
import { liveBackupOf } from './live-backup.ts';
import { keepsRevocations } from './records/revocation-guard.ts';
import type { SiteMigrations } from './site-migrations.ts';
import { vmKeyFor } from './records/vm-keys.ts';
import { hostsWithLoad, selectVms, summariesOf } from './vm-reads.ts';
import type { PermitSigner } from './volume-permits.ts';

/** Requests of one connection in work; a move has two or three. */
const inWorkMax = 256;
/** Watches of one connection: one a VM on the largest host, with room. */
const watchCountMax = 1_024;

/** All that these roles may ask; the others' proposals are judged by the ledger's rules. */
const questionsOf: Partial<Record<Role, readonly ClientMessage['op'][]>> = {
  site: ['read-vm', 'newer-revocations'], volume: ['newer-revocations', 'volume-permits'],
  temporal: ['newer-revocations'],
};

type Items = Iterable<unknown> | AsyncIterable<unknown>;

/** These continue an operation, and their proposer would act on a refusal. So it waits instead. */
const continues = ({ kind }: LedgerEvent): boolean =>
  ['commit', 'abort', 'revert', 'settle', 'cloud-stop', 'cloud-commit', 'cloud-settle',
    'cloud-abort', 'cloud-return', 'cloud-launched', 'cloud-recommit', 'cloud-keep', 'cloud-revoke',
    'cloud-relaunch'].includes(kind);

interface Watch {
  readonly vm: VmName;
  stop: () => void;
  /** An entry was skipped; the present one is due. */
  due: boolean;
}

/**
 * A host learns of its switchover from its own proposals. Its watch gets only the latest of these
 * entries, after this delay, because each would hold up the ledger and both hosts in the downtime.
 */
const switchoverDelayMs = 100;

/** A target needs its watch at once for an arrival from another site, and for a witness lease. */
const mayDelay = (entry: VmEntry | null): boolean =>
  entry !== null && entry.quiesced !== null && !entry.offline && entry.far === undefined
  && entry.protection?.fencing !== 'witness'
  && (entry.phase === 'preparing' ? entry.owner !== null
    : entry.phase === 'unsettled' && entry.previous !== null);

export interface LedgerPeerOptions {
  readonly socket: TLSSocket;
  readonly core: LedgerCore;
  /** Adds what only sites can sign; null where this one is in no group of them. */
  readonly site?: Pick<SiteMigrations, 'attested' | 'outcomeOf'> | null;
  readonly permits: Pick<PermitSigner, 'permitOf'>;
  readonly restore: RestoreParts;
  readonly identity: Identity;
  readonly logger: Logger;
  readonly revoked: RevocationList;
}

export class LedgerPeer {
  private readonly site: NonNullable<LedgerPeerOptions['site']> | null;
  private readonly socket: TLSSocket;
  private readonly core: LedgerCore;
  private readonly permits: LedgerPeerOptions['permits'];
  private readonly identity: Identity;
  private readonly logger: Logger;
  private readonly revoked: RevocationList;
  private readonly responder: Responder;
  private readonly watches = new Map<number, Watch>();
  private readonly restorer: RestoreParts['restorer'];
  /** Null unless the peer is a host. */
  private readonly session: HostSession | null;
  private isTakingBackup = false;

  constructor(options: LedgerPeerOptions) {
    const { socket, core, site, permits, restore, identity, logger, revoked } = options;
    this.restorer = restore.restorer;
    this.session = identity.role !== 'host' ? null
      : new HostSession(identity.name as HostName, core, restore, () => socket.destroy());
    this.site = site ?? null;
    this.socket = socket;
    this.core = core;
    this.permits = permits;
    this.identity = identity;
    this.revoked = revoked;
    this.logger = logger.child({ peer: `${identity.role}/${identity.name}` });
    this.responder = new Responder(socket, this.logger);
  }

  serve(): void {
    this.responder.serve((request) => this.read(request), inWorkMax);
    this.socket.on('drain', () => this.catchUp());
    this.socket.once('close', () => {
      for (const { stop } of this.watches.values()) stop();
      this.watches.clear();
      this.core.reports.forget(this);
      this.session?.close();
    });
  }

  private read(request: unknown): Promise<void> | void {
    const parsed = clientMessage.safeParse(request);
    if (parsed.success) return this.handle(parsed.data);
    const unknown = unknownQuestion(request);
    if (unknown === null) {
      throw new CodedError('input/invalid', z.prettifyError(parsed.error).slice(0, 300));
    }
    return this.fail(unknown.id, new CodedError('ownership/outdated', unknown.op));
  }

  private async handle(message: ClientMessage): Promise<void> {
    const { role } = this.identity;
    if (questionsOf[role]?.includes(message.op) === false) {
      const why = `${message.op} is not for ${role}`;
      return this.fail(message.id, new CodedError('ownership/role', why));
    }
    if (message.op === 'stop') {
      this.watches.get(message.id)?.stop();
      this.watches.delete(message.id);
      return;
    }
    if (message.op === 'watch-vm') {
      this.watch(message.id, message.vm as VmName);
      return;
    }
    await this.work(message)
      .then((items) => this.answer(message.id, items))
      .catch((error: unknown) => this.fail(message.id, error));
  }

  private async work(
    message: Exclude<ClientMessage, { op: 'stop' | 'watch-vm' }>,
  ): Promise<Items> {
    if (message.op === 'propose') {
      const events = parseEvents(message.events);
      if ('problem' in events) throw new CodedError('input/invalid', events.problem);
      const verdicts = (await this.propose(events)).map((verdict, index) => {
        const isCommit = events[index]?.kind === 'commit';
        const entry = isCommit ? this.shownWithPermit(verdict.entry) : this.shown(verdict.entry);
        return { ...verdict, entry };
      });
      const isQuiesced = events.some(({ kind }) => kind === 'quiesced');
      return isQuiesced && this.site !== null ? this.site.attested(verdicts) : verdicts;
    }
    // The authority's word, not the ledger's: it needs no majority.
    if (message.op === 'newer-revocations') {
      return [this.revoked.issuedAtMs() > message.thanMs ? this.revoked.packed() : null];
    }
    if (message.op === 'publish-revocations') {
      if (!isEndpoint(this.identity)) this.assertOperator(message.op);
      const check = keepsRevocations(this.core.state, Date.now());
      return [await this.revoked.take(message.list, check)];
    }
    if (message.op === 'report-health') {
      return [this.core.reportHealth(this.hostSession(message.op).host, message.problems)];
    }
    if (message.op === 'report-status') {
      return [this.core.reports.take(message.report, this.identity, this)];
    }
    await this.core.confirm();
    switch (message.op) {
      case 'read-vm':
        this.session?.requireShown(message.vm as VmName);
        return [this.shownWithPermit(this.core.readVm(message.vm as VmName))];
      case 'read-vm-key': return [await this.vmKey(message.vm as VmName, message.keyId)];
      case 'volume-permits': return message.queries.map(({ vm, known }) =>
        (this.core.state.history.isHeld(vm as VmName) ? null
          : this.permits.permitOf(this.core.state.vm(vm as VmName), known)));
      case 'greet': return [await this.hostSession(message.op).greet(message.position)];
      case 'report-copies':
        return this.hostSession(message.op).report(message.copies, message.isLast);
      case 'reconcile': {
        this.assertOperator(message.op);
        const { without, keep, forget } = message;
        const { held, ...rest } =
          await this.restorer.decide({ without, keep, forget } as ReconcileRequest);
        return [rest, ...held];
      }
      case 'list-vms': return this.core.listVms().map((entry) => this.shown(entry));
      case 'select-vms': return message.form === 'summary'
        ? summariesOf(selectVms(this.core, message.keys))
        : selectVms(this.core, message.keys).map((entry) => this.shown(entry));
      case 'list-hosts': return this.core.listHosts();
      case 'list-host-loads': return hostsWithLoad(this.core);
      case 'list-repositories': return this.repositories().map(({ keyShares: _, ...rest }) => rest);
      case 'read-repositories': return this.repositories(message.vm as VmName | undefined);
      case 'list-projects':
        if (this.identity.role !== 'control') this.assertOperator(message.op);
        return [...this.core.state.projects.values()];
      case 'read-records': return message.of === controlMachinesRecord.of
        ? this.controlMachines(message) : recordsFor(this.identity, this.core.state, message);
      case 'read-firewalls': return firewallsFor(this.identity, this.core.state, message.queries);
      case 'list-heartbeats': return this.core.listHosts()
        .map(({ facts: { name }, silentForMs }) => ({ facts: { name }, silentForMs }));
      case 'read-reports':
        if (this.identity.role !== 'control') this.assertOperator(message.op);
        return this.core.reports.read(message.kind, message.vms);
      case 'poll-host': return this.pollHost(message.after);
      case 'read-journal':
        this.assertOperator(message.op);
        return [this.core.state.host(message.host as HostName)?.journal ?? null];
      case 'migration-end': return [this.core.migrationEnd(message.migration as MigrationId)];
      case 'read-group': return [this.core.keepers?.view() ?? null];
      case 'change-members':
        this.assertOperator(message.op);
        return [this.keepers().change([...new Set(message.voters)])];
      case 'transfer-lead':
        this.assertOperator(message.op);
        return [this.keepers().transfer(message.to)];
      case 'take-backup':
        this.assertOperator(message.op);
        return this.takeBackup();
      case 'prove-owner':
        this.assertOperator(message.op);
        return [await this.proveOwner(message.vm as VmName)];
    }
  }

  private vmKey(vm: VmName, keyId?: string): ReturnType<typeof vmKeyFor> {
    const session = this.hostSession('read-vm-key');
    session.requireShown(vm);
    return vmKeyFor(this.core, session.host, vm, keyId);
  }

  private repositories(vm?: VmName): readonly RepositoryEntry[] {
    if (this.session === null) return this.core.listRepositories();
    return repositoriesFor(this.identity, this.core.state, { vm, nowMs: Date.now() });
  }

  /** Hosts and logins need this record too, though they may not write it. */
  private controlMachines(query: Omit<RecordQuery, 'of'>): readonly unknown[] {
    const { of } = controlMachinesRecord;
    const { revision, records } = this.core.state.records.read({ ...query, of });
    return [revision, ...records];
  }

  private async propose(events: readonly LedgerEvent[]): Promise<readonly Verdict[]> {
    if (events.some((event) => 'vm' in event)) this.session?.requireShown(null);
    const verdicts = await this.core.propose(events, this.identity);
    const [last, event] = [verdicts.at(-1), events[verdicts.length - 1]];
    if (last?.accepted === false && last.code === 'ownership/restoring'
      && (this.session !== null || (event !== undefined && continues(event)))) {
      throw new CodedError('ownership/unreachable', last.reason);
    }
    return verdicts;
  }

  private shown(entry: VmEntry | null): VmEntry | null {
    return this.identity.role === 'host' ? entryFor(this.identity.name, entry) : entry;
  }

  /** The permit travels with the decision, so that a switchover need not ask for it. */
  private shownWithPermit(stored: VmEntry | null): VmEntry | null {
    const entry = this.shown(stored);
    const { role, name } = this.identity;
    if (role !== 'host' || entry === null || entry.owner === null) return entry;
    if (entry.owner !== name && entry.target !== name) return entry;
    const permit = this.permits.permitOf(this.core.state.vm(entry.vm));
    return permit === null ? entry : { ...entry, volumePermit: permit.text };
  }

  private hostSession(what: string): HostSession {
    if (this.session !== null) return this.session;
    throw new CodedError('ownership/role', `${what} is not for ${this.identity.role}`);
  }

  private async pollHost(after: number | null): Promise<readonly unknown[]> {
    const session = this.hostSession('poll-host');
    const answer = await this.core.pollHost(session.host, after);
    return answer === null ? []
      : [answer.index, ...answer.entries.filter(({ vm }) => session.secrecy(vm) === null)];
  }

  private async proveOwner(vm: VmName): Promise<OwnerProof | null> {
    const proof = this.core.proveOwner(vm);
    const of = proof?.entry.site?.vm;
    return proof === null || of === undefined || this.site === null ? proof
      : { ...proof, outcome: await this.site.outcomeOf(of) };
  }

  /** One at a time: the whole state is kept until the peer has read it. */
  private async* takeBackup(): AsyncGenerator<unknown, void> {
    if (this.isTakingBackup) throw new CodedError('input/invalid', 'one backup at a time');
    this.isTakingBackup = true;
    try {
      yield* partsOfBackup(await liveBackupOf(this.core.state.store(), Date.now()));
    } finally {
      this.isTakingBackup = false;
    }
  }

  private assertOperator(what: string): void {
    const { role, name } = this.identity;
    if (role === 'operator') return;
    throw new CodedError('ownership/role', `${what} is for operators, not for ${role}/${name}`);
  }

  private keepers(): LogKeepers {
    const { keepers } = this.core;
    if (keepers !== undefined) return keepers;
    throw new CodedError('input/invalid', 'this ledger is alone; docs/operations/ledger.md says '
      + 'how a group is made of it');
  }

  private watch(id: number, vm: VmName): void {
    if (this.watches.has(id) || this.watches.size >= watchCountMax) {
      this.fail(id, new CodedError('input/invalid', 'too many watches, or that id is one'));
      return;
    }
    const watch: Watch = { vm, due: false, stop: () => {} };
    this.watches.set(id, watch);
    this.core.confirm().then(() => {
      // It may have been stopped, or the connection closed, in the meantime.
      if (this.watches.get(id) !== watch) return;
      this.push(id, this.core.readVm(vm));
      watch.stop = this.core.onVmChange(vm, (entry) => {
        const isDelayed = this.session !== null && mayDelay(entry);
        if (isDelayed && !watch.due) setTimeout(() => this.catchUp(), switchoverDelayMs).unref();
        watch.due = isDelayed || this.responder.isCongested;
        if (!watch.due) this.push(id, entry);
      });
    }).catch((error: unknown) => {
      this.watches.delete(id);
      this.fail(id, error);
    });
  }

  private catchUp(): void {
    for (const [id, watch] of this.watches) {
      if (!watch.due) continue;
      watch.due = false;
      try {
        this.push(id, this.core.readVm(watch.vm));
      } catch (error) {
        this.fail(id, error);
      }
    }
  }

  private push(id: number, entry: VmEntry | null): void {
    // Its release wakes the watch.
    if (this.session?.secrecy(this.watches.get(id)?.vm ?? null) != null) return;
    this.send(id, { items: [this.shownWithPermit(entry)], more: true });
  }

  /** Packs items into as many frames as they need; the last one says that it is. */
  private async answer(id: number, items: Items): Promise<void> {
    const isOne = Array.isArray(items) && items.length === 1;
    let packed: unknown[] = [];
    let packedBytes = 0;
    for await (const item of items) {
      const itemBytes = isOne ? 0 : JSON.stringify(item).length;
      if (packed.length > 0 && packedBytes + itemBytes > packedBytesMax) {
        this.send(id, { items: packed, more: true });
        // Lease renewals are served between the frames of a long answer.
        await nextRound();
        while (this.responder.isCongested) await this.responder.drained();
        if (this.socket.destroyed) return;
        packed = [];
        packedBytes = 0;
      }
      packed.push(item);
      packedBytes += itemBytes;
    }
    this.send(id, { items: packed, more: false });
  }

  private fail(id: number, error: unknown): void {
    const { code, detail } = wireFailureOf(error);
    if (code === 'internal') this.logger.error({ err: error }, 'request failed');
    this.send(id, { error: { code, detail: detail.slice(0, 1_000) } });
  }

  private send(id: number, reply: { items: unknown[]; more: boolean } | { error: object }): void {
    const position = 'items' in reply && reply.items.length > 0
      ? this.session?.newPosition() : undefined;
    this.responder.send({ version: wireVersion, id, ...reply, position });
  }
}
