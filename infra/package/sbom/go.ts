/** The Go modules in Temporal's programs, as the programs themselves list them. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../run.ts';
import type { Component } from './component.ts';
import { licenceOfText } from './licences.ts';

/** Modules that may come without a licence file, with what their source files say. */
const statedElsewhere: Readonly<Record<string, string>> =
  { 'github.com/cactus/go-statsd-client/statsd': 'MIT', 'stdlib': 'BSD-3-Clause' };

/** By "MODULE VERSION". Collected with the build, since Go's module cache may be gone by now. */
const textsIn = (tree: string): Map<string, string> => new Map(
  readFileSync(join(tree, 'temporal/LICENSES.txt'), 'utf8').split(`\n${'='.repeat(80)}\n`)
    .flatMap((section) => {
      const [titles = ''] = section.split('\n\n', 1);
      return titles.split('\n').map((title) => [title, section.slice(titles.length).trim()]);
    }));

export function goComponents(tree: string): Component[] {
  const texts = textsIn(tree);
  return globSync('temporal/temporal-*', { cwd: tree }).flatMap((place) => {
    const info = run('go', ['version', '-m', join(tree, place)]);
    const moduleOf = (name: string, version: string, title: string): Component => {
      const text = texts.get(title) ?? '';
      const licence = licenceOfText(text);
      return {
        ecosystem: 'golang', name, version, places: [place], texts: licence === null ? [] : [text],
        licence: licence ?? statedElsewhere[name] ?? null,
      };
    };
    return [
      moduleOf('stdlib', /: go(\S+)/.exec(info)![1]!, 'Go'),
      ...[...info.matchAll(/^\t(?:mod|dep)\t(\S+)\t(\S+)/gm)]
        .map(([, name = '', version = '']) => moduleOf(name, version, `${name} ${version}`)),
    ];
  });
}
