/** The Markdown pages link only to pages, headings and repository files that exist. */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';

const root = fileURLToPath(new URL('..', import.meta.url));
const files = execFileSync('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard'], {
  cwd: root, encoding: 'utf8', maxBuffer: 1 << 24,
}).split('\0').filter((path) => path !== '' && existsSync(join(root, path)));
const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const pages = files.filter((path) => path.endsWith('.md'));

/** Every file and every folder above one. */
const known = new Set(files.flatMap((path) =>
  path.split('/').map((_, index, parts) => parts.slice(0, index + 1).join('/'))));
const topFolders = [...new Set(files.filter((path) => path.includes('/'))
  .map((path) => path.split('/')[0] ?? ''))].filter((name) => !name.startsWith('.'));

const withoutCodeBlocks = (text: string): string => text.replaceAll(/^ *```[^]*?^ *```/gm, '');

/** The anchors that GitHub gives a page's headings. */
const anchorsOf = (text: string): string[] => [...withoutCodeBlocks(text).matchAll(/^#+ (.+)$/gm)]
  .map(([, title = '']) =>
    title.toLowerCase().replaceAll(/[^\p{L}\p{N} _-]/gu, '').replaceAll(' ', '-'));

const linksOf = (page: string, text: string) =>
  [...withoutCodeBlocks(text).matchAll(/\]\((?![a-z]+:)([^)#\s]*)(?:#([^)\s]*))?\)/g)]
    .map(([link, path = '', anchor]) =>
      ({ link, anchor, target: path === '' ? page : join(dirname(page), path).replace(/\/$/, '') }));

const brokenLinks = (page: string, text: string): string[] => linksOf(page, text)
  .filter(({ target, anchor }) => !known.has(target)
    || (anchor !== undefined && !anchorsOf(read(target)).includes(anchor)))
  .map(({ link }) => `${page}: ${link}`);

/** Paths from the repository's root, in prose or commands. Build output is not checked. */
function missingPaths(page: string, text: string): string[] {
  const pattern = new RegExp(`(?<=^|[\\s\`(])(?:${topFolders.join('|')})/[\\w./-]*`, 'gm');
  return [...text.replaceAll(/\]\([^)]*\)/g, ']').matchAll(pattern)]
    .map(([path]) => path.replace(/[./]+$/, ''))
    .filter((path) => !known.has(path) && !path.startsWith('native/target'))
    .map((path) => `${page}: ${path}`);
}

/** Whether a test file has a case whose title begins with this text. */
function hasTest(path: string, title: string): boolean {
  if (!path.endsWith('.test.ts') || !known.has(path)) return false;
  const cases = read(path).matchAll(/^ *(?:it|itLong|test)(?:\.\w+\(.*\))?\(['"`](.*)/gm);
  return [...cases].some(([, rest = '']) => rest.startsWith(title));
}

/** The cells of all table rows, without the headers. */
const rowsOf = (text: string): string[][] => text.replaceAll(/^\|.*\n\|[-| :]+$/gm, '').split('\n')
  .filter((line) => line.startsWith('|'))
  .map((line) => line.split('|').slice(1, -1).map((cell) => cell.trim()));

/** A row's last cell must consist of links such as `[label](file "start of a test's title")`. */
const untestedRows = (text: string): string[] => rowsOf(text).flatMap((cells) =>
  (cells.at(-1) ?? '').split(/(?<=\)), /).flatMap((link) => {
    const [, path = '', title = ''] = /^\[[^\]]+\]\((\S+) "([^"]+)"\)$/.exec(link) ?? [];
    return hasTest(path, title) ? [] : [`${cells[0]}: ${link}`];
  }));

describe('the manual', () => {
  it('names an existing test in each row of the trust model', () => {
    expect(rowsOf(read('SECURITY.md'))).not.toEqual([]);
    expect(untestedRows(read('SECURITY.md'))).toEqual([]);
  });

  it('names an existing test for each daily task that claims one', () => {
    const claims = read('docs/testing/web.md').replaceAll('](../../', '](').replaceAll(/^.*\| None \|$/gm, '');
    expect(rowsOf(claims)).not.toEqual([]);
    expect(untestedRows(claims)).toEqual([]);
  });

  it('has no broken link or anchor', () => {
    expect(pages.flatMap((page) => brokenLinks(page, read(page)))).toEqual([]);
  });

  it('names only repository paths that exist', () => {
    // The record names steps, which look like paths, and the failed tests of earlier commits.
    const current = pages.filter((page) => page !== 'docs/measurements/release.md');
    expect(current.flatMap((page) => missingPaths(page, read(page)))).toEqual([]);
  });

  it('has every page that the code and the systemd units refer to', () => {
    const missing = files.filter((path) => /\.(ts|mjs|rs|service|tla)$/.test(path))
      .filter((path) => path !== 'test/docs.test.ts')
      .flatMap((path) => [...read(path).matchAll(/\bdocs\/[\w/-]+\.md\b/g)]
        .filter(([page]) => !known.has(page)).map(([page]) => `${path}: ${page}`));
    expect(missing).toEqual([]);
  });

  it('links to every page from another one', () => {
    const linked = new Set(pages.flatMap((page) =>
      linksOf(page, read(page)).map(({ target }) => target).filter((target) => target !== page)));
    expect(pages.filter((page) => page.startsWith('docs/') && !linked.has(page))).toEqual([]);
  });

  it('keeps pages within 25 KB, apart from references and measurements', () => {
    expect(pages.filter((page) => !/^docs\/(reference|measurements)\//.test(page)
      && Buffer.byteLength(read(page)) > 25_000)).toEqual([]);
  });
});

describe('these checks', () => {
  it('find a row without a test, and a test that is gone', () => {
    const good = '[t](test/docs.test.ts "find a row")';
    const text = ['| Role | Tests |', '|---|---|', `| a | ${good} |`, '| b | |',
      '| c | [t](test/gone.test.ts "find a row") |', `| d | ${good}, [t](test/docs.test.ts "gone") |`].join('\n');
    expect(untestedRows(text).map((row) => row[0])).toEqual(['b', 'c', 'd']);
  });

  it('find a missing page, heading and path', () => {
    const text = '[a](gone.md) [b](README.md#gone) [c](README.md#novacron) `cli/gone.ts` `cli/main.ts`';
    expect(brokenLinks('a.md', text)).toEqual(['a.md: ](gone.md)', 'a.md: ](README.md#gone)']);
    expect(missingPaths('a.md', text)).toEqual(['a.md: cli/gone.ts']);
  });
});
