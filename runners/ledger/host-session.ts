/** One host's connection to a ledger that may be old: what it has reported, and may be told. */
import { CodedError } from '../../contracts/failures.ts';
import type { HostName, VmName } from '../../contracts/identity.ts';
import type { Greeting, SignedPosition, VmCopy } from '../../contracts/ledger/restore.ts';
import type { WirePosition } from '../../lib/rpc/ledger-wire.ts';
import { parseCopy } from '../ownership/restore/copy-schema.ts';
import { heldText } from '../ownership/restore/events.ts';
import type { LedgerCore } from './core.ts';
import type { Positions } from './positions.ts';
import type { HostConnection, Restorer } from './restorer.ts';

/** A host's VMs and the entries that it keeps of departed ones, with room. */
const copyCountMax = 20_000;
const reportBytesMax = 128 * 1024 * 1024;

export interface RestoreParts {
  readonly restorer: Restorer;
  readonly positions: Positions;
}

/** `silent`: a runner before 0.3.0, which never greets. */
type Stage =
  | { readonly name: 'silent' | 'current' }
  | { readonly name: 'reporting'; readonly mayHold: boolean; copies: VmCopy[]; bytes: number };

export class HostSession implements HostConnection {
  readonly host: HostName;
  readonly close: () => void;
  readonly #core: LedgerCore;
  readonly #parts: RestoreParts;
  readonly #disconnect: () => void;
  #stage: Stage = { name: 'silent' };
  #sent: SignedPosition | null = null;

  constructor(host: HostName, core: LedgerCore, parts: RestoreParts, disconnect: () => void) {
    this.host = host;
    this.#core = core;
    this.#parts = parts;
    this.#disconnect = disconnect;
    this.close = parts.restorer.attach(this);
  }

  drop(): void {
    this.close();
    this.#disconnect();
  }

  async greet(position: SignedPosition | null): Promise<Greeting> {
    const { greeting, mayHold } = await this.#parts.restorer.greet(this, position);
    if (greeting === 'report') this.#stage = { name: 'reporting', mayHold, copies: [], bytes: 0 };
    else if (greeting === 'current') this.#stage = { name: 'current' };
    return greeting;
  }

  /** Returns the names of the host's VMs that are held. */
  async report(values: readonly unknown[], isLast: boolean): Promise<VmName[]> {
    const [{ restorer }, stage] = [this.#parts, this.#stage];
    const copies = values.map(parseCopy);
    if (stage.name !== 'reporting') {
      restorer.update(this.host, copies);
      return restorer.heldOf(this.host);
    }
    stage.bytes += JSON.stringify(values).length;
    if (stage.copies.length + copies.length > copyCountMax || stage.bytes > reportBytesMax) {
      throw new CodedError('input/invalid', `a host reports at most ${copyCountMax} VMs`);
    }
    stage.copies.push(...copies);
    if (!isLast) return [];
    await restorer.report(this, stage.copies, stage.mayHold);
    this.#stage = { name: 'current' };
    return restorer.heldOf(this.host);
  }

  /** Why the host must not learn of this VM yet, or null. */
  secrecy(vm: VmName | null): string | null {
    if (this.#stage.name !== 'current' && !this.#parts.restorer.trusts(this.host)) {
      return `the ledger was restored and waits for the report of ${this.host}, which a runner `
        + 'of release 0.3.0 or later sends';
    }
    return vm !== null && this.#core.state.history.isHeld(vm) ? heldText(vm) : null;
  }

  /** Hosts of every release wait out an unreachable ledger, but act on a refusal. */
  requireShown(vm: VmName | null): void {
    const why = this.secrecy(vm);
    if (why !== null) throw new CodedError('ownership/unreachable', why);
  }

  /** The log's position, if the host does not have it yet. */
  newPosition(): WirePosition | undefined {
    if (this.#stage.name !== 'current') return undefined;
    const [before, position] = [this.#sent, this.#parts.positions.of(this.#core.state)];
    this.#sent = position;
    if (position === before) return undefined;
    return position.certificate === before?.certificate
      ? { ...position, certificate: undefined } : position;
  }
}
