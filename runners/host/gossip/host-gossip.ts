/**
 * This host's gossip: membership and free capacity, exchanged by datagrams and by pairwise links.
 * The ledger's host list determines who is trusted. Gossip is only a hint: it decides nothing about
 * a VM, and no operation fails with it.
 */
import { availableParallelism, loadavg } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import type { Registry } from 'prom-client';
import { gossipFeature, gossipedHost } from '../../../contracts/host-capacity.ts';
import type { GossipedHost } from '../../../contracts/host-capacity.ts';
import type { HostName } from '../../../contracts/identity.ts';
import type { HostView } from '../../../contracts/ownership.ts';
import { connectTls } from '../../../lib/pki/tls.ts';
import { GossipSocket } from '../../gossip/gossip-socket.ts';
import { CapacityExchange } from '../../gossip/capacity-exchange.ts';
import { registerGossipMetrics } from './gossip-metrics.ts';
import { resolveAddress } from '../addresses.ts';
import type { HostContext } from '../host-context.ts';
import type { SidePeers } from '../migration/peer-link.ts';

/** A host that the ledger does not hear may still be heard here, which is worth knowing. */
const silentMsMax = 600_000;
/** After so long at the latest the ledger lets nobody in who has a revoked certificate. */
const refusedAfterMs = 10_000;
const connectTimeoutMs = 2_000;

interface Rhythm {
  readonly everyMsMin: number;
  readonly everyMsAHost: number;
}
/** All hosts together read the ledger's list twice a second, however many they are. */
const looking: Rhythm = { everyMsMin: 10_000, everyMsAHost: 500 };
const speaking: Rhythm = { everyMsMin: 1_000, everyMsAHost: 0 };
/** In one breath, on the main thread, on which a VM may be waiting for its next step. */
const toldAtOnce = 10;
/** Each has to check a signature for that: a host that hears of 1,000 others does 100 a second. */
const toldEachTimeMax = 100;
const breathMs = 5;
/** Finds what datagrams have lost, and hosts that they don't reach. */
const meeting: Rhythm = { everyMsMin: 5_000, everyMsAHost: 20 };

type Parts = Pick<HostContext,
  'memory' | 'config' | 'facts' | 'host' | 'ledger' | 'revoked' | 'signingKey' | 'log'>;

export class HostGossip implements SidePeers {
  readonly protocol = 'novacron-gossip';
  private readonly closing = new AbortController();
  /** From others, one each. */
  private readonly links = new Map<HostName, TLSSocket>();
  private hosts: ReadonlyMap<string, HostView> = new Map();
  /** What the ledger said last, and when, ms since 1970. */
  private list: { readonly hosts: readonly HostView[]; readonly atMs: number } =
    { hosts: [], atMs: 0 };
  private socket: GossipSocket | null = null;
  private rooms: CapacityExchange | null = null;
  private stopWatching = (): void => {};

  /** If the port cannot be bound, the runner continues without gossip. */
  async start(parts: Parts, registry: Registry): Promise<void> {
    const { config, facts, host, signingKey, log } = parts;
    const listen = { address: config.peer.address, port: facts.peerPort };
    const rooms = new CapacityExchange({
      host, key: signingKey, keyOf: (name) => this.hosts.get(name)?.publicKeyPem });
    const onPayload = (words: Buffer): void => void rooms.hearDatagram(words).catch(() => null);
    let socket: GossipSocket;
    try {
      socket = await GossipSocket.open({ signingKey, listen, log, onPayload });
    } catch (error) {
      log.error({ err: error, ...listen }, 'no gossip: its UDP port can not be had');
      return;
    }
    this.socket = socket;
    this.rooms = rooms;
    registerGossipMetrics(registry, {
      heard: () => this.heard(), datagrams: socket.counts, words: rooms.counts });
    this.stopWatching = parts.revoked.onChange(() => this.know(parts, socket));
    void this.repeat(looking, log, () => this.look(parts, socket));
    void this.repeat(speaking, log, () => this.speak(parts, socket, rooms));
    void this.repeat(meeting, log, () => this.meet(parts, socket, rooms));
  }

  /** The gossip view of all other hosts. */
  heard(): readonly GossipedHost[] {
    const { socket, rooms } = this;
    return (socket?.members ?? []).map(({ name, isUp }) =>
      gossipedHost({ host: name as HostName, isUp, room: rooms?.roomOf(name) ?? null }));
  }

  /** What fails is done again the next time. */
  private async repeat(
    { everyMsMin, everyMsAHost }: Rhythm, log: Parts['log'], act: () => Promise<void>,
  ): Promise<void> {
    const { signal } = this.closing;
    while (!signal.aborted) {
      await act().catch((error: unknown) => log.debug({ reason: String(error) }, 'gossip'));
      const everyMs = Math.max(everyMsMin, everyMsAHost * this.hosts.size);
      // Spread, so that hosts that started together do not act together.
      await sleep(everyMs * (0.75 + Math.random() / 2), null, { signal, ref: false })
        .catch(() => null);
    }
  }

  private async look(parts: Parts, socket: GossipSocket): Promise<void> {
    const [listed, atMs] = [await parts.ledger.listHosts(), Date.now()];
    // Resolved here, and one at a time: a lookup per datagram would fill Node's thread pool.
    const hosts = [];
    for (const { facts, ...host } of listed) {
      const migrationAddress = await resolveAddress(facts.migrationAddress).catch(() => null);
      if (migrationAddress !== null) hosts.push({ ...host, facts: { ...facts, migrationAddress } });
    }
    this.list = { hosts, atMs };
    this.know(parts, socket);
  }

  private know({ revoked }: Parts, socket: GossipSocket): void {
    const { hosts, atMs } = this.list;
    if (this.closing.signal.aborted || atMs === 0) return;
    /** The ledger has heard it since: it has another certificate. */
    const isTrusted = ({ facts: { name }, silentForMs }: HostView): boolean => {
      const revokedAtMs = revoked.revokedAtMs({ role: 'host', name });
      return revokedAtMs === null || atMs - silentForMs > revokedAtMs + refusedAfterMs;
    };
    const known = hosts.filter((host) => host.facts.features.includes(gossipFeature)
      && host.silentForMs <= silentMsMax && isTrusted(host));
    this.hosts = new Map(known.map((host) => [host.facts.name, host]));
    socket.know(known.map(({ facts, publicKeyPem }) => ({
      name: facts.name, address: facts.migrationAddress, port: facts.peerPort, publicKeyPem })));
  }

  /** Publishes this host's free capacity. */
  private async speak(
    { memory }: Parts, socket: GossipSocket, rooms: CapacityExchange,
  ): Promise<void> {
    const { tmpfsBytes, ramBytes } = await memory.room();
    const words = rooms.say({
      memoryFreeBytes: Math.max(0, Math.min(tmpfsBytes, ramBytes)),
      coreCount: availableParallelism(),
      load: Math.round((loadavg()[0] ?? 0) * 100) / 100,
    });
    let left = Math.min(toldEachTimeMax, socket.members.length);
    for (; left > 0 && !this.closing.signal.aborted; left -= toldAtOnce) {
      socket.tell(words, Math.min(toldAtOnce, left));
      await sleep(breathMs);
    }
  }

  /** Hears from one of those that are there what it knows of all. */
  private async meet(
    { config, revoked }: Parts, socket: GossipSocket, rooms: CapacityExchange,
  ): Promise<void> {
    const there = socket.members.filter(({ isUp }) => isUp);
    const { name } = there[Math.floor(Math.random() * there.length)] ?? {};
    const facts = this.hosts.get(name ?? '')?.facts;
    if (facts === undefined) return;
    const link = await connectTls({
      host: facts.migrationAddress, port: facts.peerPort, protocol: this.protocol,
      material: config.tls, revoked, expected: [{ role: 'host', name: facts.name }],
      timeoutMs: connectTimeoutMs,
    });
    await rooms.meet(link, facts.name);
  }

  take(socket: TLSSocket, from: HostName): void {
    if (this.rooms === null || this.closing.signal.aborted) return void socket.destroy();
    this.links.get(from)?.destroy();
    this.links.set(from, socket);
    socket.once('close', () => {
      if (this.links.get(from) === socket) this.links.delete(from);
    });
    this.rooms.meet(socket, from).catch(() => socket.destroy());
  }

  async close(): Promise<void> {
    this.closing.abort();
    this.stopWatching();
    await this.socket?.close();
  }
}
