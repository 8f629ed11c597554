/** Puts a backup's `/etc/novacron` in place, rewritten for this machine. */
import { cpSync, existsSync, statSync } from 'node:fs';
import { basename, dirname, join, relative } from 'node:path';
import { modelsFolder } from '../../../client/forecast/models-folder.ts';
import { readInputFile } from '../../../lib/input-file.ts';
import { filesBelow, isWithin, namedPaths, referringConfigs } from '../backup/contents.ts';
import {
  credentialsDir, databaseKeys, databasePathOf, materialOf, rolesOf,
} from '../config-files.ts';
import { editConfig, editsBetween } from '../edit-config.ts';
import type { Layout, Machine } from '../machine.ts';
import { relocated } from './relocation.ts';
import type { Relocation } from './relocation.ts';
import { controlConfigs } from './set-aside.ts';
import type { Unpacked } from './unpacked.ts';

/** These describe the lost machine itself. */
const ownFiles =
  /^(tls\/|(machine|host|renewal|restore|upgrade|promotion|control-machines|site|volume)\.json$)/;

const copyIfMissing = (from: string, to: string): void => {
  if (existsSync(from)) cpSync(from, to, { recursive: true, force: false });
};

/**
 * Copies the private and the outside files that a service's configuration names into its
 * credentials, whose owner the units set. Returns their old and new paths.
 */
function placeNamedFiles(
  { dir, lost }: Unpacked, layout: Layout, name: (typeof referringConfigs)[number],
): [string, string][] {
  const [role, { etc }] = [name === 'control' ? name : 'api' as const, lost.layout];
  const named = namedPaths(readInputFile(join(dir, 'etc', `${name}.json`)), etc);
  return named.flatMap((path, at): [string, string][] => {
    const isInside = isWithin(path, etc);
    const saved = isInside ? join(dir, 'etc', relative(etc, path)) : join(dir, 'outside', path);
    if (!existsSync(saved) || dirname(path) === credentialsDir(lost.layout, role)) return [];
    if (isInside && (statSync(saved).mode & 0o004) !== 0) return [];
    const target = join(credentialsDir(layout, role), `${name}-${at}-${basename(path)}`);
    cpSync(saved, target);
    return [[path, target]];
  });
}

/** Keys that follow from this machine, whatever they were. `undefined` removes one. */
function ownKeys({ layout, host }: Machine, temporalPath: string | null) {
  const hosts = { [host.name]: {
    localSocket: join(layout.run, 'host.sock'), imageDirectories: [host.images] } };
  return (name: string): object | undefined => ({
    ledger: { stateDir: layout.state('ledger'), group: undefined },
    temporal: { databasePath: databasePathOf(layout), temporalPath: temporalPath ?? undefined },
    operator: { hosts },
  })[name];
}

export async function placeConfiguration(
  unpacked: Unpacked, machine: Machine, relocation: Relocation, temporalPath: string | null,
): Promise<void> {
  const [{ dir, lost }, { layout }] = [unpacked, machine];
  const saved = join(dir, 'etc');
  const configs = controlConfigs.filter((name) => existsSync(join(saved, `${name}.json`)));
  for (const name of configs) {
    const path = join(saved, `${name}.json`);
    const referring = referringConfigs.find((one) => one === name);
    const paths = new Map([...relocation.paths,
      ...referring === undefined ? [] : placeNamedFiles(unpacked, layout, referring)]);
    const old = readInputFile(path) as Record<string, unknown>;
    const next = {
      ...relocated({ ...relocation, paths }, old), ...ownKeys(machine, temporalPath)(name),
      ...lost.founder?.database && databaseKeys(machine)[name],
    };
    await editConfig(path, editsBetween(old, next));
  }
  // Each service gets a new key and certificate, for this machine's name and address.
  const certificates = rolesOf(lost.founder).flatMap((role) => {
    const { certPath, keyPath } = materialOf(lost.layout, { role, name: lost.host.name });
    return [certPath, keyPath].map((path) => relative(lost.layout.etc, path));
  });
  const names = filesBelow(saved, '').map(({ path }) => relative(saved, path))
    .filter((name) => !ownFiles.test(name) && !certificates.includes(name));
  for (const name of names) copyIfMissing(join(saved, name), join(layout.etc, name));
  copyIfMissing(join(dir, 'clouds'), join(layout.etc, 'clouds'));
  copyIfMissing(join(dir, 'models'), modelsFolder(process.env));
}
