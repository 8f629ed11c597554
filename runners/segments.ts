/** The wiring of a host's network segments: each is a bridge, or a VLAN of a bridge. */
import type { SegmentPort } from './hypervisor/tap.ts';

type NamedPort = SegmentPort & { readonly name: string };

/** The keys of the host configuration that describe segments. */
export interface SegmentSettings {
  readonly vmBridge: string | null;
  readonly segments: readonly (string | NamedPort)[];
  readonly routed: { readonly segment: string; readonly bridge: string } | null;
}

/** A segment given only by name is on `vmBridge`; without one it is not connected. */
const wiredSegments = ({ vmBridge, segments, routed }: SegmentSettings): NamedPort[] => [
  ...segments.flatMap((segment) => (typeof segment !== 'string' ? [segment]
    : vmBridge === null ? [] : [{ name: segment, bridge: vmBridge }])),
  ...(routed === null ? [] : [{ name: routed.segment, bridge: routed.bridge }]),
];

export const segmentPorts = (settings: SegmentSettings): Record<string, SegmentPort> =>
  Object.fromEntries(wiredSegments(settings).map(({ name, ...port }) => [name, port]));

/** Describes each segment that repeats the name or the network of an earlier one. */
export function sharedNetworks(settings: SegmentSettings): string[] {
  const wired = wiredSegments(settings);
  return wired.flatMap(({ name, bridge, vlan = 1 }, index) => {
    const earlier = wired.slice(0, index);
    if (earlier.some((other) => other.name === name)) return [`${name} is listed twice`];
    // A port without a VLAN is in the bridge's default one, 1.
    const same = earlier.find((other) => other.bridge === bridge && (other.vlan ?? 1) === vlan);
    return same === undefined ? [] : [`${same.name} and ${name} are one network, on ${bridge}: `
      + `give each its own bridge or VLAN, e.g. {name: ${name}, bridge: ${bridge}, vlan: 20}`];
  });
}
