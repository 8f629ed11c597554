/** A ledger that this process serves: alone, or as a member of the group that keeps it together. */
import type { Logger } from 'pino';
import { CodedError } from '../../contracts/failures.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import type { LedgerConfig } from '../config.ts';
import type { LogStorage } from '../group/ledger-log/log-storage.ts';
import { GroupDisk } from '../group/group-disk.ts';
import { GroupLinks } from '../group/group-links.ts';
import { RaftLoop, placeIn } from '../group/raft/loop.ts';
import { connectSite } from '../../client/site-client.ts';
import { LedgerCore, systemMoment } from './core.ts';
import type { DeciderOptions } from './core.ts';
import type { DecisionLog } from './decision-log.ts';
import { LedgerGroup } from './ledger-group.ts';
import { beginListedGroup, membersOf } from './listed-members.ts';
import type { GroupConfig } from './member-form.ts';
import { announceEveryMs, formatAnnouncement, MemberFormats } from './records/member-formats.ts';
import { serveLedger } from './server.ts';
import type { LedgerServer } from './server.ts';
import { SiteLease } from './site-lease.ts';
import { SiteMigrations } from './site-migrations.ts';
import { Standbys } from './standby.ts';

export interface ServedLedgerOptions {
  readonly config: LedgerConfig;
  readonly storage: LogStorage;
  readonly revoked: RevocationList;
  readonly logger: Logger;
  /** The process has to end: it is not known what is durable. */
  readonly onBroken: (error: Error) => void;
}

/** The running core and its server. */
export interface Deciding {
  readonly core: LedgerCore;
  readonly server: LedgerServer;
  /** Remaining time of the site's lease, ms; 0 also without a group of sites. */
  readonly siteLeaseMs: () => number;
  /** Leaves the log open. */
  close(): Promise<void>;
}

export interface ServedLedger {
  /** Null while another member of the group decides. */
  readonly deciding: () => Deciding | null;
  close(): Promise<void>;
}

/** Answers clients, and keeps the site's lease if there is one, until it is closed. */
async function beginToDecide(
  { config: { tls, listen, leaseTtlMs, site }, revoked, logger }: ServedLedgerOptions,
  open: (options: DeciderOptions) => LedgerCore | Promise<LedgerCore>,
): Promise<Deciding> {
  const client = site === null ? null : connectSite({ places: site.voices, tls, revoked });
  const lease = client === null ? null : new SiteLease({ site: client, logger });
  const moves = client === null || lease === null ? null
    : new SiteMigrations({ site: client, learn: (tenure) => lease.learn(tenure), logger });
  const standbys = client === null ? null : new Standbys({ site: client, logger });
  const core = await open({
    logger, leaseTtlMs,
    ...(lease === null ? {} : { siteLeaseMs: (tenure) => lease.leftMs(tenure) }),
    ...(moves === null ? {} : { onEntry: moves.note }),
  });
  const server = await serveLedger({
    core, logger, revoked, tls, ...listen, site: moves });
  const keeping = lease?.keep(core);
  moves?.begin(core);
  standbys?.begin(core);
  return {
    core, server, siteLeaseMs: () => lease?.restMs ?? 0,
    close: async () => {
      keeping?.close();
      moves?.close();
      standbys?.close();
      client?.close();
      await server.close();
    },
  };
}

/** Refuses a directory with the other kind of log: starting empty would forget every owner. */
async function refuseOthersLog(storage: LogStorage, prefix: string): Promise<void> {
  const found = (await storage.list()).find((name) => name.startsWith(prefix));
  if (found === undefined) return;
  throw new CodedError('input/invalid', `stateDir holds ${found}: a ledger that is alone and a `
    + 'member of a group can not go on with the log of the other; write another stateDir, or '
    + 'correct `group`');
}

/** The one durable log. */
export async function serveAlone(options: ServedLedgerOptions): Promise<ServedLedger> {
  const { storage, onBroken } = options;
  await refuseOthersLog(storage, 'groups-');
  const deciding = await beginToDecide(options, (more) =>
    LedgerCore.open({ ...more, storage, onBroken }));
  return {
    deciding: () => deciding,
    close: async () => {
      await deciding.close();
      await deciding.core.close();
    },
  };
}

/**
 * Serves a group member. It accepts clients only while it leads, which is how they find the leader.
 */
export async function serveMember(
  options: ServedLedgerOptions, group: GroupConfig,
): Promise<ServedLedger> {
  const { config, storage, revoked, logger, onBroken } = options;
  await beginListedGroup(storage, group, logger);
  await refuseOthersLog(storage, 'segment-');
  const disk = await GroupDisk.open({ storage, logger, onBroken });
  const formats = new MemberFormats(group.id);
  let known = membersOf(group);
  const peers = () => known.filter(({ id }) => id !== group.id);
  const links = await GroupLinks.open({
    peers: peers(), listen: group.listen,
    role: 'ledger', tls: config.tls, revoked, logger, sharesRevocations: true,
    onFrame: (frame, from) => formats.take(frame, from) || loop.receive(frame),
  });
  const loop = new RaftLoop({ disk, links, onBroken });
  let deciding: Deciding | null = null;
  /** Listening and its end, one after the other. */
  let changes = Promise.resolve();
  const change = (act: () => Promise<void> | void): void => {
    changes = changes.then(act).catch(onBroken);
  };
  const lead = async (log: DecisionLog): Promise<void> => {
    if (log.failure !== null) return;
    deciding = await beginToDecide(options, (more) => new LedgerCore(log, {
      ...more, refusal: (events) => formats.refusal(log, events),
      knowsTimelines: () => formats.olderMembers(log).length === 0,
    }));
  };
  const follow = (): void => {
    // Not awaited: a client that is out of reach must not keep this member from leading again.
    void deciding?.close();
    deciding = null;
  };
  const member = new LedgerGroup({
    ...placeIn(group), loop, logger, get known() { return known; },
    now: systemMoment, isDiskFull: () => disk.isFull,
    onLead: (log) => change(() => lead(log)), onFollow: () => change(follow),
  });
  if (disk.untaken.length > 0) {
    throw new CodedError('input/invalid', 'stateDir is of a member of another group: '
      + '`group.founders` stays as it was when the group began');
  }
  const announcing = setInterval(() => {
    try {
      known = membersOf(group);
    } catch (error) {
      logger.warn({ reason: (error as Error).message }, 'the members stay as they were');
    }
    links.setPeers(peers());
    for (const { id } of peers()) links.send(id, formatAnnouncement);
  }, announceEveryMs);
  logger.info({ member: group.id, index: member.index }, 'member of a group');
  return {
    deciding: () => deciding,
    close: async () => {
      clearInterval(announcing);
      loop.close();
      change(follow);
      await changes;
      await links.close();
      await disk.close();
    },
  };
}
