/** `upgrade.json`: how far this machine has come towards a release. */
import { existsSync } from 'node:fs';
import { z } from 'zod';
import { publicFileMode, writeFileAtomically } from '../../../lib/atomic-file.ts';
import { readConfigFile } from '../../../lib/input-file.ts';
import { version } from '../../../lib/installation.ts';
import { configPath, type Layout } from '../machine.ts';

const schema = z.object({
  version: z.literal(1),
  release: z.string(),
  /** The names of the finished steps; null once there is none left. */
  finished: z.array(z.string()).nullable(),
});
export type UpgradeRecord = z.infer<typeof schema>;

/** Null on a machine that 0.2.0 set up. */
export function readRecord(layout: Layout): UpgradeRecord | null {
  const path = configPath(layout, 'upgrade');
  return existsSync(path) ? readConfigFile({ path, schema }) : null;
}

export const writeRecord = (layout: Layout, finished: readonly string[] | null): Promise<void> =>
  writeFileAtomically({
    path: configPath(layout, 'upgrade'), mode: publicFileMode,
    data: `${JSON.stringify({ version: 1, release: version, finished }, null, 2)}\n`,
  });
