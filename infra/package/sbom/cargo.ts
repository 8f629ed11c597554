/** The crates that are linked into the native programs, without build tools and tests. */
import { dirname, join } from 'node:path';
import { installationRoot } from '../../../lib/installation.ts';
import { packagedCrates } from '../native.ts';
import { run } from '../run.ts';
import { licenceTextsIn, type Component } from './component.ts';
import { licenceOfText } from './licences.ts';

interface Crate {
  readonly name: string;
  readonly version: string;
  readonly license: string | null;
  /** Null for our own crates. */
  readonly source: string | null;
  readonly manifest_path: string;
}

function cratesOf(workspace: string): Component[] {
  const cargo = (words: string): string =>
    run('cargo', words.split(' '), { directory: join(installationRoot, workspace) });
  const { packages } = JSON.parse(
    cargo('metadata --locked --format-version 1 --filter-platform host-tuple'),
  ) as { packages: Crate[] };
  const roots = packages.filter(({ name }) => packagedCrates.includes(name));
  // Unlike the metadata, the tree has only the features that a build of these crates turns on.
  const linked = cargo(`tree --locked --edges normal,no-proc-macro --prefix none ${
    roots.map(({ name }) => `--package ${name}`).join(' ')}`).match(/^\S+ v\S+/gm);
  return packages.filter((one) => one.source && linked?.includes(`${one.name} v${one.version}`))
    .map(({ name, version, license, manifest_path: manifest }) => {
      const texts = licenceTextsIn(dirname(manifest));
      // Older crates write a choice with a slash.
      const licence = license?.replaceAll(/ *\/ */g, ' OR ') ?? licenceOfText(texts.join('\n'));
      return { ecosystem: 'cargo', name, version, licence, texts, places: ['native'] };
    });
}

export const cargoComponents = (): Component[] => ['native', 'native/function'].flatMap(cratesOf);
