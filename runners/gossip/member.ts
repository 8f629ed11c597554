/**
 * Gossip membership of one runner: the pure engine of native/gossip behind the interface of
 * ../group/engine-driver.ts. It is only a hint: it lags by seconds, and a Byzantine runner can
 * corrupt it. Only the ledger lets a VM start elsewhere.
 */
import { guarded, loadAddon } from '../data-plane/addon.ts';
import type { Addon } from '../data-plane/addon.ts';
import type { Command } from '../group/engine-driver.ts';

/** Time between two ticks, ms: the shortest time that the engine waits for is twice as long. */
export const tickEveryMs = 100;

export interface GossipOptions {
  readonly id: number;
  /** Higher than in any earlier life of this runner: the time of its start in seconds will do. */
  readonly life: number;
  /** All known runners; the failure timeouts grow with their number. */
  readonly known: readonly number[];
  readonly seed: number;
}

export interface GossipReport {
  /** `down`: it has not replied to any member for seconds. */
  readonly kind: 'up' | 'down';
  readonly id: number;
}

/** Messages are datagrams, which may get lost; nobody has signed them yet. */
export type GossipCommand = Command<Buffer, never, GossipReport>;

export class GossipMember {
  private readonly native: Addon.NativeGossip;

  constructor({ known, ...options }: GossipOptions) {
    const { NativeGossip } = loadAddon();
    this.native = guarded(() => NativeGossip.open({ ...options, known: [...known] }));
  }

  /** To be called every `tickEveryMs`; whole milliseconds of a clock that never goes back. */
  tick(nowMs: number): GossipCommand[] {
    return guarded(() => this.native.tick(nowMs));
  }

  receive(datagram: Buffer, nowMs: number): GossipCommand[] {
    return guarded(() => this.native.receive(nowMs, datagram));
  }
}
