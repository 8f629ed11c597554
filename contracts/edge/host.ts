/** Edge hosts (docs/guides/edge.md): how to recognise one, and the commands that wait for it. */
import type { FailureReport } from '../failures.ts';
import type { HostName, VmName } from '../identity.ts';
import { isSilent } from '../limits.ts';
import type { HostFacts, VmSpec } from '../runner.ts';
import type { JournalReport } from './journal.ts';

/** Feature of a host that only makes outbound connections, and may be away for days. */
export const edgeFeature = 'edge';

export const edgeTiming = {
  /**
   * The ledger answers an idle host's poll after this long. The next poll is its heartbeat, so it
   * must be shorter than `timing.failoverSilentMsMin`.
   */
  pollHoldMs: 4_000,
  /** A poll, and a slow path. */
  requestTimeoutMs: 10_000,
  /** Longest pause between connection attempts. Each pause is between half and all of its bound. */
  backoffMsMax: 15_000,
  revocationsEveryMs: 60_000,
  /** A host clock that differs from the ledger's by more is reported. */
  clockOffsetMsMax: 60_000,
} as const;

export const isEdge = ({ features }: Pick<HostFacts, 'features'>): boolean =>
  features.includes(edgeFeature);

/** An edge host that is away. Unlike a silent core host, it is not a failure. */
export const isAbsent = (
  host: { readonly facts: HostFacts; readonly silentForMs: number },
): boolean => isEdge(host.facts) && isSilent(host);

/** The files that a host needs to create a VM. */
export const imagePathsOf = (
  { disks, boot }: {
    readonly disks: readonly Pick<VmSpec['disks'][number], 'sourceImage'>[];
    readonly boot: Extract<VmSpec['boot'], { kind: 'kernel' }> | { readonly kind: 'disk' };
  },
): string[] => [
  ...boot.kind === 'kernel' ? [boot.kernel, boot.initrd] : [],
  ...disks.map(({ sourceImage }) => sourceImage),
].filter((path) => path !== null);

export const deferredCommands = ['create', 'start', 'stop', 'delete'] as const;

/** A lifecycle command that the owner applies from the ledger, not through Temporal. */
export interface DeferredCommand {
  readonly command: (typeof deferredCommands)[number];
  /** Of a stop: how long the guest may take to shut down. */
  readonly graceMs?: number;
  /** The host from which the owner fetches the images that it lacks. */
  readonly imageHost?: HostName;
}

type CommandFailure = Pick<FailureReport, 'code' | 'detail'>;

/** A deferred command in a VM's entry. A later command replaces it. */
export interface PendingCommand extends DeferredCommand {
  /** Log position of the command, which identifies it. */
  readonly index: number;
  readonly sinceMs: number;
  /** Set once the owner has tried it and failed. It is not tried again. */
  readonly failure?: CommandFailure;
}

export type EdgeEvent =
  /** Sets the desired state, and leaves it to `host` to apply it. */
  | ({
      readonly kind: 'defer'; readonly vm: VmName; readonly host: HostName;
      readonly desired: 'running' | 'stopped';
    } & DeferredCommand)
  /** The owner has applied the pending command. After a delete, its files are gone. */
  | {
      readonly kind: 'applied'; readonly vm: VmName; readonly index: number;
      readonly failure?: CommandFailure;
    }
  | { readonly kind: 'report-host'; readonly report: JournalReport };
