/**
 * Another build of the product, installed beside this one: its runners speak as those of the first
 * version did. Processes of a lab are replaced by its, and the other way round.
 */
import { cp, mkdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { ProcessSpec } from '../../lab/processes.ts';
import { installationRoot } from '../../lib/installation.ts';
import { runnableRelease } from './released-source.ts';

const copied = ['contracts', 'placement', 'lib', 'client', 'activities', 'runners', 'workflows',
  'build/workflows.js', 'package.json'];
const shared = ['node_modules', 'native'];

/** What the first version did not know, or refused: text of this one, and what stands for it. */
const edits: readonly (readonly [file: string, now: string, then: string])[] = [
  // It named no features,
  ['runners/host/migration/peer-link.ts', '{ ...hello, features: peerFeatures.filter(isOn) }', 'hello'],
  // closed on a hello that has any,
  ['runners/host/migration/peer-messages.ts', "z.object({\n    version, kind: z.literal('hello')",
    "z.strictObject({\n    version, kind: z.literal('hello')"],
  ['runners/host/migration/peer-messages.ts', '    features: features.optional(),\n    /**',
    '    /**'],
  // and on a word that it did not know.
  ['runners/host/migration/peer-messages.ts',
    "  z.strictObject({ version, kind: z.literal('stopping') }),\n", ''],
  ['runners/host/migration/peer-messages.ts',
    '    diskDigests: z.array(z.string().regex(/^[0-9a-f]{32}$/)).max(64).optional(),\n', ''],
];

/** Installs a copy of this build. */
export async function installCopy(folder: string): Promise<void> {
  await mkdir(join(folder, 'build'), { recursive: true });
  for (const name of copied) {
    await cp(join(installationRoot, name), join(folder, name), {
      recursive: true, preserveTimestamps: true });
  }
  for (const name of shared) await symlink(join(installationRoot, name), join(folder, name));
}

/** Installs it; answers its folder. Throws where a text to replace is not there exactly once. */
export async function installEarlierBuild(folder: string): Promise<string> {
  await installCopy(folder);
  for (const [file, now, then] of edits) {
    const parts = (await readFile(join(folder, file), 'utf8')).split(now);
    if (parts.length !== 2) throw new Error(`${file} has ${parts.length - 1} times: ${now}`);
    await writeFile(join(folder, file), parts.join(then));
  }
  return folder;
}

/** Installs release 0.2.0 from git. */
export const installRelease = (root: string): Promise<string> => runnableRelease('deeae5f1', { root });

/** The command of a process as the build in `folder` has it. Pure. */
export const commandOf = (command: readonly string[], folder: string): readonly string[] =>
  command.map((word) => {
    const at = word.indexOf('/runners/');
    return at < 0 ? word : join(folder, word.slice(at));
  });

/** A lab's host runner as release 0.2.0, which refuses the configuration keys that came later. */
export async function releasedRunner(spec: ProcessSpec, release: string): Promise<ProcessSpec> {
  const at = spec.command.indexOf('--config') + 1;
  const { libvirtRoot: _, ...known } = JSON.parse(await readFile(spec.command[at]!, 'utf8'));
  const path = spec.command[at]!.replace(/json$/, 'released.json');
  await writeFile(path, JSON.stringify(known));
  return { ...spec, command: commandOf(spec.command, release).with(at, path) };
}
