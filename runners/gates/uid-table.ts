/**
 * The nftables table that keeps the VMs' users off the host's network, so that a guest that has
 * broken into its QEMU reaches neither Temporal nor any other listener. These users need only Unix
 * sockets and taps. The NIC gate writes and watches this table together with its own.
 */
import { vmUidCount } from '../../lib/uid-range.ts';

export const uidTable = 'inet novacron';

export interface VmUids {
  readonly uidBase: number;
  /** The uids of existing VMs, which may come from an earlier `uidBase`. */
  readonly inUse: readonly number[];
}

/** Creates or corrects the table. Runners that share a namespace have a chain each. */
export function uidRules({ uidBase, inUse }: VmUids): readonly string[] {
  const last = uidBase + vmUidCount - 1;
  const outside = inUse.filter((uid) => uid < uidBase || uid > last);
  const uids = [`${uidBase}-${last}`, ...outside].join(', ');
  const chain = `${uidTable} uids_${uidBase}`;
  return [
    `add table ${uidTable}`,
    `add chain ${chain} { type filter hook output priority -300; policy accept; }`,
    `flush chain ${chain}`,
    // Not every packet: a guest's frame still belongs to QEMU's user inside a tunnel such as VXLAN.
    `add rule ${chain} meta skuid { ${uids} } meta l4proto tcp drop`,
    `add rule ${chain} meta skuid { ${uids} } oif "lo" drop`,
  ];
}
