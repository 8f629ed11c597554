/** What follows from the addresses of devices: their order, and QEMU's names for disks. Pure. */

type Place = readonly [bus: string | undefined, ...address: (string | number | undefined)[]];

/** Sorts the devices of each bus among themselves, if all of them have numbers as addresses. */
export function inAddressOrder<T>(devices: readonly T[], placeOf: (device: T) => Place): T[] {
  const placed = devices.map((device) => {
    const [bus, ...address] = placeOf(device);
    return { device, bus, address: address.map(Number) };
  });
  const buses = Map.groupBy(placed, ({ bus }) => bus);
  for (const onBus of buses.values()) {
    if (onBus.some(({ address }) => address.includes(Number.NaN))) continue;
    onBus.sort((a, b) =>
      a.address.map((number, at) => number - (b.address[at] ?? 0)).find(Boolean) ?? 0);
  }
  return placed.flatMap(({ bus }) => buses.get(bus)?.shift()?.device ?? []);
}

/** QEMU numbers two ATA drives on each IDE channel or SATA port, whether they exist or not. */
export const ataSerial = (channel: number, unit = 0): string =>
  `QM${String(2 * channel + unit + 1).padStart(5, '0')}`;

/** The channels of the controllers that are part of the machine, which come first. */
export const builtInChannels = { i440fx: 2, q35: 6 };
