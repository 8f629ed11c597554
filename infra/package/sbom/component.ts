/** A work of others that a package holds. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

export interface Component {
  /** The type of its package URL. */
  readonly ecosystem: 'npm' | 'cargo' | 'golang' | 'deb' | 'generic';
  readonly name: string;
  readonly version: string;
  /** An SPDX expression; null if it is not known. */
  readonly licence: string | null;
  /** Its own licence and notice files. */
  readonly texts: readonly string[];
  /** The paths in the package that hold it. */
  readonly places: readonly string[];
  /** For scanners, where the package URL does not identify it. */
  readonly cpe?: string;
  /** The query of its package URL. */
  readonly qualifiers?: string;
}

export const purlOf = ({ ecosystem, name, version, qualifiers }: Component): string =>
  `pkg:${ecosystem}/${name.split('/').map(encodeURIComponent).join('/')}@${
    encodeURIComponent(version)}${qualifiers === undefined ? '' : `?${qualifiers}`}`;

/** Each once, in a fixed order, with all its places. */
export const merged = (components: readonly Component[]): Component[] =>
  [...Map.groupBy(components, purlOf)].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, same]) =>
    ({ ...same[0]!, places: [...new Set(same.flatMap(({ places }) => places))].sort() }));

const licenceFile = /^((un)?licen[cs]e|copying|notice)(?!.*\.([cm]?[jt]s|json|map|rs)$)/i;

/** Includes those of the libraries that it bundles, up to two folders down. */
export const licenceTextsIn = (folder: string): string[] =>
  globSync('{,*/,*/*/}*', { cwd: folder, withFileTypes: true })
    .filter((entry) => entry.isFile() && licenceFile.test(entry.name))
    .map(({ parentPath, name }) => join(parentPath, name))
    .filter((path) => !path.startsWith(join(folder, 'node_modules/'))).sort()
    .map((path) => readFileSync(path, 'utf8').trim());
