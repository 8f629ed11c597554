/**
 * A VM's epoch is its fencing token: one integer that gates compare. The upper part is the epoch
 * under which the group of sites assigned the VM to its site (0 for a VM that only one site knows).
 * The lower part counts owners, restarts and failovers within that site.
 */

/** No VM changes its host four billion times. */
const hostEpochCount = 2 ** 32;
/** Higher site epochs would exceed the safe integer range. */
export const siteEpochMax = 2 ** 21 - 1;

/** The first epoch of a VM in a site that received it under this site epoch. */
export const firstEpochOf = (siteEpoch: number): number => siteEpoch * hostEpochCount + 1;
export const siteEpochOf = (epoch: number): number => Math.floor(epoch / hostEpochCount);

/**
 * A VM's epoch as other sites count it. A VM that joined the group of sites while it was running
 * keeps its own epoch.
 */
export const epochAmongSites = ({ epoch, site }: {
  readonly epoch: number; readonly site?: { readonly epoch: number } | undefined;
}): number => (site === undefined ? epoch : Math.max(epoch, firstEpochOf(site.epoch)));

/** Formats an epoch as `site.host`, or only the host part without sites. */
export const epochText = (epoch: number): string => (epoch < hostEpochCount ? `${epoch}`
  : `${siteEpochOf(epoch)}.${epoch % hostEpochCount}`);
