/**
 * The route to a migration's target: picks the transport, opens the control connection, and reacts
 * to a better transport or a new target address. Before the switchover that starts a fresh attempt,
 * which keeps the target's data; in post-copy the lanes are rerouted. The rules are in
 * transport-choice.ts.
 */
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '../../../contracts/failures.ts';
import { identityUri, type HostName } from '../../../contracts/identity.ts';
import type { Switch } from '../../../contracts/rollout/flags.ts';
import type { HostFacts } from '../../../contracts/runner.ts';
import { quicFeature } from '../../../contracts/migration/transport.ts';
import type {
  TargetEndpoint, Transport, TransportReport,
} from '../../../contracts/migration/transport.ts';
import type { LaneRoute } from '../../data-plane/routes.ts';
import type { SourceSession } from '../../data-plane/sessions.ts';
import { resolveEndpoint } from '../addresses.ts';
import type { HostContext } from '../host-context.ts';
import { targetReasonMs } from '../migration/source/give-up-cause.ts';
import { openPeerLink, type Hello, type PeerLink } from '../migration/peer-link.ts';
import type { SourceMigration } from '../migration/source/source-migration.ts';
import {
  byDefault, fasterTransport, lossyRate, reachingTransport, type LinkSample,
} from './transport-choice.ts';

const pollEveryMs = 1_000;
/** More than `lossyRate` goes back. */
const lookCountMax = 16;
/** A comparison holds so long for further attempts and moves to the same host, ms. */
const comparisonMsMax = 10 * 60_000;

export type RouteContext = Pick<
  HostContext, 'config' | 'engine' | 'revoked' | 'world' | 'log' | 'switchedOff'>;
/** The last comparison of the transports to each host. */
export type Comparisons = Map<HostName, { report: TransportReport; atMs: number }>;
type LaneEndpoint = Pick<TargetEndpoint, 'laneAddress' | 'lanePort' | 'quic'>;

interface Attempt {
  readonly move: Pick<SourceMigration, 'phase' | 'progress'>;
  readonly session: SourceSession;
  readonly endpoint: TargetEndpoint;
  readonly hello: Hello;
  readonly laneCount: number;
}

/** A host's endpoint according to its facts in the ledger. Pure. */
export const endpointOf = (facts: HostFacts): TargetEndpoint => ({
  peerAddress: facts.migrationAddress, peerPort: facts.peerPort,
  laneAddress: facts.migrationAddress, lanePort: facts.lanePort,
  quic: facts.features.includes(quicFeature),
});

async function tcpAnswers(to: LaneEndpoint, timeoutMs: number): Promise<boolean> {
  const socket = connect(to.lanePort, to.laneAddress).on('error', () => undefined);
  return once(socket, 'connect', { signal: AbortSignal.timeout(timeoutMs) })
    .then(() => true, () => false).finally(() => socket.destroy());
}

const isCopying = ({ phase }: Attempt['move']): boolean =>
  ['connecting', 'disk', 'memory'].includes(phase);

/** Ends an attempt that can't hand over any more, before its rounds converge in vain. */
async function endWithDiskLane({ move, session }: Attempt, link: PeerLink): Promise<void> {
  while (isCopying(move) && !session.snapshot().hasLostDiskLane) {
    await sleep(pollEveryMs, null, { ref: false });
  }
  await sleep(targetReasonMs, null, { ref: false });
  if (isCopying(move)) link.close();
}

export class Route {
  /** Read once, so that a changed flag takes effect with the next attempt. */
  readonly switchedOff: readonly Switch[];
  readonly #context: RouteContext;
  readonly #target: HostName;
  readonly #wanted: Transport | undefined;
  readonly #comparisons: Comparisons;
  #endpoint: LaneEndpoint;
  #report = byDefault;

  /** Failure: input/invalid when QUIC is wanted and one of the hosts has none. */
  constructor(context: RouteContext, { target, endpoint, wanted, comparisons = new Map() }: {
    readonly target: HostName; readonly endpoint: LaneEndpoint;
    readonly wanted?: Transport | undefined; readonly comparisons?: Comparisons;
  }) {
    this.#context = context;
    this.switchedOff = context.switchedOff();
    this.#target = target;
    this.#endpoint = endpoint;
    this.#wanted = wanted;
    this.#comparisons = comparisons;
    if (wanted !== 'quic' || this.#hasQuic) return;
    throw new CodedError('input/invalid',
      `${endpoint.quic === true ? context.config.name : target} has QUIC switched off, or a `
      + 'runner too old for it: omit --transport quic, or see `novacron flag list` and '
      + '"switchedOff" in host.json');
  }

  /** The route for lanes by the last chosen transport; TCP before the first choice. */
  lanes(transport = this.#report.name): LaneRoute {
    const { config, revoked } = this.#context;
    const { laneAddress: address, lanePort: port } = this.#endpoint;
    return {
      target: { address, port, identity: identityUri({ role: 'host', name: this.#target }) },
      transport, bundles: !this.switchedOff.includes('bundles'),
      tls: { ...config.tls, revokedSerials: revoked.revokedSerials() },
    };
  }

  /** Picks the transport. If none gets through, keeps the previous one and returns false. */
  async find(): Promise<boolean> {
    if (this.#wanted !== undefined || !this.#hasQuic) {
      this.#report = this.#wanted === undefined
        ? byDefault : { name: this.#wanted, reason: 'asked' };
      return true;
    }
    const found = await reachingTransport({
      tcpAnswers: (timeoutMs) => tcpAnswers(this.#endpoint, timeoutMs),
      // One that refuses our certificate has answered, and is to say so again.
      quicAnswers: () => this.#context.engine.openTunnel(this.lanes('quic')).then(
        (socket) => socket.destroy().destroyed,
        (error: unknown) => error instanceof CodedError && error.code === 'link/refused'),
    }, this.#measured);
    this.#report = found ?? this.#report;
    return found !== null;
  }

  /**
   * Opens the control connection, and leads the lanes of `session` the same way. Failures: those
   * of `openPeerLink`; runner/session-lost when the target has another address by now.
   */
  async open(peer: TargetEndpoint, hello: Hello, session?: SourceSession): Promise<PeerLink> {
    const { config, engine, revoked } = this.#context;
    const { laneAddress, lanePort } = this.#endpoint;
    try {
      if (!await this.find()) {
        throw new CodedError('host/unreachable',
          `${this.#target} at ${laneAddress}:${lanePort} answers neither by TCP nor by UDP`);
      }
      session?.reroute(this.lanes());
      session?.explain(this.#report);
      session?.openAhead();
      return await openPeerLink({
        address: peer.peerAddress, port: peer.peerPort, host: this.#target,
        ...(this.#report.name === 'tcp' ? {} : { tunnel: () => engine.openTunnel(this.lanes()) }),
      }, { material: config.tls, revoked }, hello, this.switchedOff);
    } catch (error) {
      const now = (await this.#locate()).laneAddress;
      if (now === laneAddress) throw error;
      throw new CodedError('runner/session-lost', `${this.#target} is at ${now} now`, error);
    }
  }

  /** Like `open`, and monitors the route while the attempt lasts. */
  async openFor(attempt: Attempt): Promise<PeerLink> {
    const link = await this.open(attempt.endpoint, attempt.hello, attempt.session);
    this.#compareWhenLossy(attempt, link).catch(this.noteFailure);
    endWithDiskLane(attempt, link).catch(this.noteFailure);
    this.followPostCopy(attempt.session).catch(this.noteFailure);
    return link;
  }

  /**
   * Where TCP loses much, fills the link by QUIC beside it, once; if that gets clearly more than
   * TCP had alone it closes `link`, and the next attempt goes by QUIC. Ends with the copy.
   */
  async #compareWhenLossy(
    { move, session, hello, laneCount }: Attempt, link: PeerLink,
  ): Promise<void> {
    const { engine, world, log } = this.#context;
    if (!this.#hasQuic || this.#report.reason !== 'default') return;
    let looks: LinkSample[] = [];
    let tcp: number | null = null;
    while (tcp === null) {
      await sleep(pollEveryMs, null, { ref: false });
      if (!isCopying(move)) return;
      const { path, paused, bytesOnWire, bytesLeft } = session.snapshot();
      const { diskBytesTotal, diskBytesDone } = move.progress();
      looks = paused || session.isLimited ? [] : [...looks.slice(-lookCountMax), {
        atMs: world.nowMs(), bytesOnWire, lostPart: path?.lostPart ?? 0,
        bytesLeft: bytesLeft + diskBytesTotal - diskBytesDone,
      }];
      tcp = lossyRate(looks);
    }
    const quic = await engine.gaugeLink({ ...this.lanes('quic'), laneCount, beside: hello })
      .then(({ bytesPerSecond }) => Math.round(bytesPerSecond), () => null);
    if (quic === null) return;
    const report = fasterTransport({ tcp, quic });
    this.#comparisons.set(this.#target, { report, atMs: world.nowMs() });
    log.info({ migration: hello.migration, transport: report }, 'transports were compared');
    if (report.name === 'tcp') session.explain(report);
    else if (isCopying(move)) link.close();
  }

  /** Searches for another route whenever a post-copy stalls; ends when `session` is closed. */
  async followPostCopy(session: SourceSession): Promise<void> {
    const way = (): string => JSON.stringify([this.lanes().target, this.#report.name]);
    for (let bytesBefore = -1; !session.isClosed; await sleep(pollEveryMs, null, { ref: false })) {
      const { state, bytesOnWire } = session.snapshot();
      const isStalled = state === 'post-copy' && bytesOnWire === bytesBefore;
      bytesBefore = bytesOnWire;
      if (!isStalled) continue;
      const before = way();
      this.#endpoint = await this.#locate();
      await this.find();
      if (way() === before || session.isClosed) continue;
      this.#context.log.warn({ before, now: way() }, 'post-copy takes another way');
      session.reroute(this.lanes());
      session.explain(this.#report);
    }
  }

  /** Logs the failure of a monitoring task; the migration continues without it. */
  readonly noteFailure = (error: unknown): void => {
    this.#context.log.error({ error: String(error) }, 'monitoring of the route failed');
  };

  get #hasQuic(): boolean {
    return this.#endpoint.quic === true && !this.switchedOff.includes('quic');
  }

  get #measured(): TransportReport | null {
    const last = this.#comparisons.get(this.#target);
    const isFresh = last !== undefined && this.#context.world.nowMs() - last.atMs < comparisonMsMax;
    return isFresh ? last.report : null;
  }

  /** Where the ledger has the target; where it was, if that is away or of another site. */
  async #locate(): Promise<LaneEndpoint> {
    const hosts = await this.#context.world.ledger.listHosts().catch(() => []);
    const facts = hosts.find((host) => host.facts.name === this.#target)?.facts;
    return facts === undefined ? this.#endpoint
      : resolveEndpoint(endpointOf(facts)).catch(() => this.#endpoint);
  }
}
