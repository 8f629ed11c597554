/**
 * The NIC gate: frames pass between a tap and its bridge only while (MAC address, tap) is in an
 * nftables set. The ledger decides which cards belong in the set. The kernel expires an element
 * with a timeout even if all our processes are dead.
 *
 * Frames from a tap are dropped before the bridge learns their address, so a fenced VM cannot
 * attract traffic.
 */
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { macAddressesOf } from '../../contracts/guest/hardware.ts';
import { runProgram } from '../hypervisor/run-program.ts';
import { NftSession } from './nft-session.ts';

const table = 'bridge novacron';

/** One network card at the gate. */
export interface GatedNic {
  readonly macAddress: string;
  readonly furtherMacAddresses?: readonly string[] | undefined;
  readonly tapName: string;
}
/** An admitted card and its remaining time; null means until it is shut. */
export interface OpenNic extends GatedNic {
  readonly remainingMs: number | null;
}

const macPattern = /^([0-9a-f]{2}:){5}[0-9a-f]{2}$/;
const tapPattern = /^[A-Za-z0-9_-]{1,15}$/;
/**
 * An element without a lease still needs the set's timeout flag; a lease is never longer than this.
 */
const leaseMsMax = 3600_000;

/** The NIC gate of one network namespace. Failures: engine/failed (nft), vmm/timeout. */
export class NicGate {
  readonly #nftCommand: readonly string[];
  readonly #session: NftSession;

  private constructor(nftCommand: readonly string[]) {
    this.#nftCommand = nftCommand;
    this.#session = new NftSession(nftCommand);
  }

  /**
   * Creates the rules, or adopts them with their elements, so that a restarting runner blocks no
   * VM. Only interfaces that start with `tapPrefix` are gated. `nftCommand` may enter a namespace
   * first, e.g. `ip netns exec NAME nft`.
   */
  static async open(options: {
    readonly tapPrefix: string;
    readonly nftCommand?: readonly string[];
  }): Promise<NicGate> {
    const { tapPrefix } = options;
    if (!tapPattern.test(tapPrefix)) throw new CodedError('internal', `tap prefix ${tapPrefix}`);
    const gate = new NicGate(options.nftCommand ?? ['nft']);
    await gate.#session.apply([
      `add table ${table}`,
      `add set ${table} senders { type ether_addr . ifname; flags timeout; }`,
      `add set ${table} taps { type ifname; flags timeout; }`,
      `add chain ${table} from { type filter hook prerouting priority -300; policy accept; }`,
      `add chain ${table} to { type filter hook postrouting priority 300; policy accept; }`,
      `flush chain ${table} from`,
      `flush chain ${table} to`,
      `add rule ${table} from iifname "${tapPrefix}*" ether saddr . iifname != @senders drop`,
      `add rule ${table} to oifname "${tapPrefix}*" oifname != @taps drop`,
    ]);
    return gate;
  }

  /**
   * Admits a card for `leaseMs`, counted by the kernel, or until `shut`. Admitting an open card
   * restarts its timeout without a gap. Takes about 0.6 ms.
   */
  async admit(nic: GatedNic, options: { readonly leaseMs?: number } = {}): Promise<void> {
    const { leaseMs } = options;
    if (leaseMs !== undefined && !(leaseMs >= 1 && leaseMs <= leaseMsMax)) {
      throw new CodedError('internal', `a NIC lease of ${leaseMs} ms`);
    }
    const life = leaseMs === undefined ? '' : ` timeout ${Math.floor(leaseMs)}ms`;
    // An existing element keeps its old time when it is added again, hence out and in at once.
    await this.#session.apply([
      ...this.#removal(nic),
      ...elements(nic).map(({ set, key }) => `add element ${table} ${set} { ${key}${life} }`),
    ]);
  }

  /** Blocks a card. Idempotent. */
  async shut(nic: GatedNic): Promise<void> {
    await this.#session.apply(this.#removal(nic));
  }

  /** Adding first makes the deletion succeed whether or not the element was there. */
  #removal(nic: GatedNic): readonly string[] {
    return elements(nic).flatMap(({ set, key }) => [
      `add element ${table} ${set} { ${key} }`,
      `delete element ${table} ${set} { ${key} }`,
    ]);
  }

  /** Lists the admitted cards. Starts a new nft process, which takes about 10 ms. */
  async list(): Promise<readonly OpenNic[]> {
    const text = await runProgram(
      [...this.#nftCommand, '-j', 'list', 'set', 'bridge', 'novacron', 'senders'],
      { failure: 'engine/failed', timeoutMs: 5_000 },
    );
    const reply = listShape.parse(JSON.parse(text));
    return reply.nftables
      .flatMap((part) => part.set?.elem ?? [])
      .map((element) => {
        const { concat, expires } =
          'elem' in element
            ? { concat: element.elem.val.concat, expires: element.elem.expires }
            : { concat: element.concat, expires: undefined };
        return {
          macAddress: concat[0],
          tapName: concat[1],
          remainingMs: expires === undefined ? null : expires * 1000,
        };
      });
  }

  /** Whether a card may pass now. */
  async isOpen(nic: GatedNic): Promise<boolean> {
    return (await this.list()).some(
      (open) => open.macAddress === nic.macAddress && open.tapName === nic.tapName,
    );
  }

  /** Closes the session; the rules and all elements stay. */
  close(): void {
    this.#session.close();
  }
}

const concatShape = z.object({ concat: z.tuple([z.string(), z.string()]) });
const listShape = z.object({
  nftables: z.array(
    z.object({
      set: z
        .object({
          elem: z
            .array(
              z.union([
                concatShape,
                z.object({ elem: z.object({ val: concatShape, expires: z.number().optional() }) }),
              ]),
            )
            .optional(),
        })
        .optional(),
    }),
  ),
});

function elements(nic: GatedNic): readonly { readonly set: string; readonly key: string }[] {
  const { tapName } = nic;
  const addresses = [...new Set(macAddressesOf(nic))];
  if (!addresses.every((one) => macPattern.test(one)) || !tapPattern.test(tapName)) {
    throw new CodedError('internal', `not a card: ${addresses.join()} ${tapName}`.slice(0, 200));
  }
  return [
    ...addresses.map((address) => ({ set: 'senders', key: `${address} . "${tapName}"` })),
    { set: 'taps', key: `"${tapName}"` },
  ];
}
