/** Points a host's files at another first machine. What the operator has edited stays. */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { publicFileMode, writeFileAtomically } from '../../../lib/atomic-file.ts';
import { credentialsDir, materialOf, temporalTargetOf } from '../config-files.ts';
import { editConfig } from '../edit-config.ts';
import type { KeyEdit } from '../edit-config.ts';
import { configPath } from '../machine.ts';
import type { Machine } from '../machine.ts';

export const writeMachine = ({ layout, ...record }: Machine): Promise<void> => writeFileAtomically({
  path: configPath(layout, 'machine'), data: `${JSON.stringify(record, null, 2)}\n`,
  mode: publicFileMode,
});

/** Temporal's credentials, as they will be once the files of `sharedDir` are the host's. */
function temporalEdits({ layout, cluster, host: { name } }: Machine, sharedDir: string): KeyEdit[] {
  const own = materialOf(layout, { role: 'host', name });
  const { tls, apiKeyPath } = temporalTargetOf(cluster.temporal, sharedDir, own);
  const moved = (path: unknown): unknown => (typeof path === 'string' && dirname(path) === sharedDir
    ? join(credentialsDir(layout, 'host'), path.slice(sharedDir.length)) : path);
  return [
    { key: ['temporal', 'apiKeyPath'], value: moved(apiKeyPath) },
    { key: ['temporal', 'tls'], value: tls
      && Object.fromEntries(Object.entries(tls).map(([key, path]) => [key, moved(path)])) },
  ];
}

/** Without `sharedDir` only addresses change. The caller restarts the services. */
export async function pointHostAt(machine: Machine, sharedDir: string | null): Promise<void> {
  const { layout, authority, cluster: { temporal, ledger } } = machine;
  const edit = async (name: string, edits: readonly KeyEdit[]): Promise<void> => {
    if (existsSync(configPath(layout, name))) await editConfig(configPath(layout, name), edits);
  };
  await edit('host', [
    { key: ['temporal', 'address'], value: temporal.address },
    { key: ['temporal', 'namespace'], value: temporal.namespace },
    ...Object.entries(ledger).map(([key, value]) => ({ key: ['ledger', key], value })),
    ...sharedDir === null ? [] : temporalEdits(machine, sharedDir),
  ]);
  await edit('renewal', [{ key: ['authority'], value: authority }]);
}
