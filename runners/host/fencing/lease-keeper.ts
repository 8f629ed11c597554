/**
 * Renews the leases of this host's VMs with `failover: automatic`: asks the ledger, then passes the
 * grant to the guard and the NIC gate. It makes no ownership decisions: a lease that the ledger
 * does not renew expires by itself in the guard and in the kernel.
 */
import { readFile } from 'node:fs/promises';
import { connect } from 'node:net';
import type { Logger } from 'pino';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import type { HostName, VmName } from '../../../contracts/identity.ts';
import { timing } from '../../../contracts/limits.ts';
import type { Acceptance, Ledger, LedgerEvent, VmEntry } from '../../../contracts/ownership.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';
import type { VmIdentity } from '../../hypervisor/vm-directory.ts';
import { proposeUntilAnswered } from '../migration/ledger-steps.ts';

/** The guard answers from memory; longer means that it has stalled, ms. */
const guardTimeoutMs = 1_000;
const answerBytesMax = 4_096;
const askAgainMs = 100;

/** Not vmm/gone: the VMM still exists, and goes on once its guard does. */
export class SilentGuard extends CodedError {
  constructor(socketPath: string) {
    super('vmm/timeout', `${socketPath}: the VM's guard did not answer in ${guardTimeoutMs} ms`);
  }
}

/** Version of the guard protocol; a guard may be older than this runner. */
const guardVersion = 1;
/** The fields of the guard's answer that matter here. */
const guardAnswer = z.looseObject({
  version: z.literal(guardVersion), ok: z.boolean(), leasePaused: z.boolean(),
  error: z.string().nullish(),
});

/** One command to a guard (native/guard), one answer. */
export type GuardCall = (
  socketPath: string, command: Readonly<Record<string, unknown>>,
) => Promise<Omit<z.infer<typeof guardAnswer>, 'version'>>;

export const callGuard: GuardCall = (socketPath, command) => new Promise((resolve, reject) => {
  const socket = connect(socketPath);
  let text = '';
  socket.setTimeout(guardTimeoutMs, () => socket.destroy(new SilentGuard(socketPath)));
  socket.setEncoding('utf8');
  socket.on('data', (chunk: string) => {
    text += chunk;
    if (text.length > answerBytesMax) socket.destroy(new Error('the answer has no end'));
    if (!text.includes('\n')) return;
    socket.destroy();
    try {
      resolve(guardAnswer.parse(JSON.parse(text)));
    } catch (error) {
      reject(error as Error);
    }
  });
  socket.on('error', reject);
  socket.on('close', () => reject(new Error('the guard closed the connection')));
  socket.write(`${JSON.stringify({ version: guardVersion, ...command })}\n`);
});

/** Whether an expired lease has stopped the VMM, which then answers nothing; null if unknown. */
export const isLeasePaused = (guardSocket: string): Promise<boolean | null> =>
  callGuard(guardSocket, { status: {} }).then((one) => one.leasePaused === true, () => null);

/** Milliseconds since boot, time in suspend included: the clock of leases. 10 ms fine. */
export async function boottimeMs(): Promise<number> {
  const [seconds = '0'] = (await readFile('/proc/uptime', 'utf8')).split(' ');
  // Never later than it is: a lease counts from here.
  return Math.floor(Number(seconds) * 1000);
}

/** The request that fits an image whose stamp is below the ledger's epoch; null if none does. */
function renewalAfterRefusal(
  entry: VmEntry | null, host: HostName, { incarnation, imageStamp }: VmIdentity,
): Extract<LedgerEvent, { readonly kind: 'renew' }> | null {
  if (entry === null || imageStamp === null || imageStamp >= entry.epoch) return null;
  const { vm, epoch } = entry;
  if (entry.owner === host) {
    // The stamp is written after Started, and a full disk may prevent that.
    const hasStarted = entry.lastStarted === epoch && entry.startedBy === incarnation;
    return hasStarted ? { kind: 'renew', vm, epoch } : null;
  }
  const mayBeSource = entry.previous === host && imageStamp + 1 === epoch;
  return mayBeSource ? { kind: 'renew', vm, epoch: imageStamp, frozen: true } : null;
}

export interface LeaseKeeperOptions {
  readonly host: HostName;
  readonly ledger: Ledger;
  readonly hypervisor: Pick<Hypervisor, 'living' | 'spec' | 'identity' | 'paths' | 'monitor'>;
  /** Opens the VM's NIC gates for `leaseMs` from now, unless they were closed deliberately. */
  readonly admitNics: (vm: VmName, leaseMs: number) => Promise<void>;
  /** The end of the VM's witness lease, on the clock of leases; Infinity if it needs none. */
  readonly witnessEndsAtMs: (entry: VmEntry) => Promise<number>;
  readonly callGuard: GuardCall;
  readonly boottimeMs: () => Promise<number>;
  readonly sleep: (ms: number) => Promise<void>;
  readonly log: Logger;
}

/** A lease that the ledger gave, counted from when it was asked for. */
interface Grant {
  readonly ttlMs: number;
  readonly sentAtBoottimeMs: number;
}

export class LeaseKeeper {
  readonly #options: LeaseKeeperOptions;
  /** When the lease of a VM ends, on the clock of leases. */
  readonly #endsAtMs = new Map<VmName, number>();
  /** Renewals under way: a silent ledger must not pile them up, nor one VM hold up another. */
  readonly #renewing = new Set<VmName>();

  constructor(options: LeaseKeeperOptions) {
    this.#options = options;
  }

  /** Remaining lease of the VM as known to this process, ms; 0 when it knows none. */
  async leftMs(vm: VmName): Promise<number> {
    const endsAtMs = this.#endsAtMs.get(vm);
    return endsAtMs === undefined
      ? 0 : Math.max(0, endsAtMs - await this.#options.boottimeMs());
  }

  /**
   * Binds a VM to its lease before it runs under `epoch`; see VmGates.bindLease. Also resumes a VMM
   * that an expired lease has stopped: the renewal proves that it may run.
   */
  async bind(vm: VmName, epoch: number): Promise<void> {
    if (!await this.#isBound(vm)) return;
    const { ledger, sleep } = this.#options;
    for (;;) {
      const sentAtBoottimeMs = await this.#options.boottimeMs();
      const verdict = await proposeUntilAnswered(
        { ledger, sleep }, [{ kind: 'renew', vm, epoch }]);
      if (!verdict.accepted && verdict.code !== 'ownership/lease') {
        throw new CodedError('ownership/refused', verdict.reason);
      }
      const grant = verdict.accepted ? await this.#grantOf(verdict, sentAtBoottimeMs) : null;
      if (grant !== null && await this.#leaveToGuard(vm, grant)) return;
      // A stop request must not have to wait for the lease as well.
      if (verdict.entry?.phase === 'owned' && verdict.entry.desired === 'stopped') {
        throw new CodedError('ownership/refused', 'it is to be stopped');
      }
      // The site or the witness has no lease, or the answer came after the end of what it grants.
      await sleep(askAgainMs);
    }
  }

  /** The ledger's lease, cut to the witness lease; null if that has expired. */
  async #grantOf(
    { entry, leaseTtlMs }: Acceptance, sentAtBoottimeMs: number,
  ): Promise<Grant | null> {
    const endsAtMs = entry === null ? Infinity : await this.#options.witnessEndsAtMs(entry);
    const ttlMs = Math.min(leaseTtlMs ?? timing.leaseTtlMs, endsAtMs - sentAtBoottimeMs);
    return ttlMs > 0 ? { ttlMs, sentAtBoottimeMs } : null;
  }

  /** Renews every lease once; called every timing.leaseRenewEveryMs. Failures are logged per VM. */
  async renewAll(): Promise<void> {
    const { hypervisor, log } = this.#options;
    await Promise.all((await hypervisor.living()).map(async (vm) => {
      if (this.#renewing.has(vm)) return;
      this.#renewing.add(vm);
      try {
        if (await this.#isBound(vm)) await this.#renew(vm);
      } catch (error) {
        log.warn({ vm, error: String(error) }, 'the lease could not be renewed');
      } finally {
        this.#renewing.delete(vm);
      }
    }));
  }

  async #isBound(vm: VmName): Promise<boolean> {
    return (await this.#options.hypervisor.spec(vm)).failover === 'automatic';
  }

  async #renew(vm: VmName): Promise<void> {
    const { ledger, hypervisor, host, log } = this.#options;
    // The token belongs to the running image: a newer epoch that this host learnt is not its own.
    const identity = await hypervisor.identity(vm);
    const epoch = identity.imageStamp;
    if (epoch === null) return;
    const sentAtBoottimeMs = await this.#options.boottimeMs();
    const [first] = await ledger.propose([{ kind: 'renew', vm, epoch }]);
    const other = first?.accepted === false
      ? renewalAfterRefusal(first.entry, host, identity) : null;
    const [verdict] = other === null ? [first] : await ledger.propose([other]);
    if (verdict?.accepted !== true) {
      log.warn({ vm, epoch, reason: verdict?.reason }, 'the ledger does not renew the lease');
      return;
    }
    const grant = await this.#grantOf(verdict, sentAtBoottimeMs);
    if (grant === null) return;
    if (other?.frozen) return this.#keepResponsive(vm, grant);
    if (!await this.#leaveToGuard(vm, grant)) return;
    const leftMs = await this.leftMs(vm);
    if (leftMs > 0) await this.#options.admitNics(vm, leftMs);
  }

  /**
   * Extends the lease of a migration's source, only if its VMM has sent its state. It never wakes
   * a stopped VMM, whose vCPUs may be running if a restored ledger has let it resume.
   */
  async #keepResponsive(vm: VmName, grant: Grant): Promise<void> {
    const { hypervisor } = this.#options;
    const { guardSocket } = hypervisor.paths(vm);
    const { leasePaused } = await this.#options.callGuard(guardSocket, { status: {} });
    if (leasePaused || !await (await hypervisor.monitor(vm)).isMigrated()) return;
    await this.#options.callGuard(guardSocket, { renew: grant });
  }

  /** Hands a grant to the guard; false when the guard does not take it, e.g. because it is over. */
  async #leaveToGuard(vm: VmName, grant: Grant): Promise<boolean> {
    const { hypervisor, log } = this.#options;
    const { guardSocket } = hypervisor.paths(vm);
    const call = async (command: Readonly<Record<string, unknown>>): ReturnType<GuardCall> => {
      try {
        return await this.#options.callGuard(guardSocket, command);
      } catch (error) {
        if (error instanceof SilentGuard) throw error;
        throw new CodedError('vmm/gone', `the guard of ${vm}: ${(error as Error).message}`, error);
      }
    };
    let answer = await call({ renew: grant });
    if (answer.leasePaused) {
      // Taken only if the ledger was asked after the pause began.
      answer = await call({ resume: grant });
      if (answer.ok) log.warn({ vm }, 'the VM goes on after a pause by its lease');
    }
    if (!answer.ok) {
      log.warn({ vm, reason: answer.error }, 'the guard does not take the lease');
      return false;
    }
    this.#endsAtMs.set(vm, grant.sentAtBoottimeMs + grant.ttlMs);
    return true;
  }
}
