/** The control worker's steps for lifecycle commands on edge hosts. */
import type { HostName, Incarnation, VmName } from '../identity.ts';
import type { DeferredCommand } from './host.ts';

export interface DeferInput extends DeferredCommand {
  readonly vm: VmName;
  readonly host: HostName;
  readonly desired: 'running' | 'stopped';
}

export type PendingState =
  | { readonly kind: 'applied'; readonly epoch: number; readonly incarnation: Incarnation | null }
  /** `left`: the host is absent or a later command has replaced this one, so nobody should wait. */
  | { readonly kind: 'waiting' | 'left'; readonly epoch: number };

export interface EdgeActivities {
  /** Ledger event Defer; returns its log position. Failures: migration/open, ownership/refused. */
  deferCommand(input: DeferInput): Promise<number>;
  /** Waits a few seconds for the host. Throws the failure that the host has reported. */
  followCommand(input: { readonly vm: VmName; readonly index: number }): Promise<PendingState>;
}
