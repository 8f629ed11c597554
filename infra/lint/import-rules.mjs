/**
 * An oxlint plugin that enforces the table of import rules in docs/ARCHITECTURE.md. The built-in
 * no-restricted-imports sees only a path's text, and cannot tell placement/ from client/placement/.
 */
import { readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';

const root = join(import.meta.dirname, '../..');
const page = 'docs/ARCHITECTURE.md';

/** @type {(text?: string) => string[]} */
const namesIn = (text = '') => [...text.matchAll(/`([^`]+)`/g)].map((match) => match[1]);

/** @type {(path: string, name: string) => boolean} */
const isWithin = (path, name) =>
  `${path}/`.startsWith(name.endsWith('*') ? name.slice(0, -1) : `${name}/`);

/** @param {string} row */
function parseLayer(row) {
  const [, folder, folders, packages] = row.split('|').map((cell) => cell.trim());
  const [valueFolders, typeFolders] = folders.split('types of');
  return {
    name: namesIn(folder)[0],
    allowsAnyFolder: folders.startsWith('any'),
    folders: namesIn(valueFolders),
    typeFolders: namesIn(typeFolders),
    allowsAnyPackage: packages.startsWith('any'),
    packages: namesIn(packages),
    exclusivePackages: namesIn(packages.split('only here')[1]),
  };
}

const section = readFileSync(join(root, page), 'utf8').split(/^## /m)
  .find((text) => text.startsWith('Import rules'));
if (section === undefined) throw new Error(`${page} needs its section "Import rules"`);
const layers = section.split('\n').filter((line) => line.startsWith('| `')).map(parseLayer)
  .sort((a, b) => b.name.length - a.name.length);
const exclusivePackages = layers.flatMap((layer) => layer.exclusivePackages);

/** @param {string} path */
const layerOf = (path) => layers.find(({ name }) => isWithin(path, name));

/** @type {(file: string, specifier: string, isType: boolean) => boolean} */
function mayImport(file, specifier, isType) {
  const layer = layerOf(file);
  if (layer === undefined) return false;
  if (!specifier.startsWith('.')) {
    if (layer.packages.some((name) => isWithin(specifier, name))) return true;
    return layer.allowsAnyPackage && !exclusivePackages.some((name) => isWithin(specifier, name));
  }
  const target = layerOf(join(dirname(file), specifier));
  if (target === undefined) return false;
  return target === layer || layer.allowsAnyFolder || layer.folders.includes(target.name)
    || (isType && layer.typeFolders.includes(target.name));
}

function create(context) {
  const file = relative(root, context.filename);
  const check = (node) => {
    const specifier = node.source?.value;
    const isType = node.type === 'TSImportType' || (node.importKind ?? node.exportKind) === 'type';
    if (typeof specifier !== 'string' || mayImport(file, specifier, isType)) return;
    const folder = layerOf(file)?.name ?? 'a folder without a row';
    const message = `${folder} must not import ${specifier}: see ${page}#import-rules`;
    context.report({ node, message });
  };
  return {
    ImportDeclaration: check, ImportExpression: check, TSImportType: check,
    ExportNamedDeclaration: check, ExportAllDeclaration: check,
  };
}

// oxlint-disable-next-line import/no-default-export -- oxlint loads a plugin by it
export default { meta: { name: 'novacron' }, rules: { 'import-rules': { create } } };
