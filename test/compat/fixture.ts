/** The recordings of a release: a folder of JSON files, with one entry on each line. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const pathOf = (name: string): string => join(import.meta.dirname, `${name}.json`);

export const readFixture = <Content>(name: string): Content =>
  JSON.parse(readFileSync(pathOf(name), 'utf8')) as Content;

export function writeFixture(name: string, content: object): void {
  const lines = Object.entries(content)
    .map(([key, value]) => `${JSON.stringify(key)}:${JSON.stringify(value)}`);
  mkdirSync(dirname(pathOf(name)), { recursive: true });
  writeFileSync(pathOf(name), `{\n${lines.join(',\n')}\n}\n`);
}
