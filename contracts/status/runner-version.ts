/** A runner names its version among its features, because older ledgers refuse a new field. */
import type { HostFacts } from '../runner.ts';

const prefix = 'version:';

export const versionFeature = (version: string): string => `${prefix}${version}`;

/** Null for a runner of 0.2.0 or earlier. */
export const runnerVersionOf = ({ features }: Pick<HostFacts, 'features'>): string | null =>
  features.find((feature) => feature.startsWith(prefix))?.slice(prefix.length) ?? null;
