import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { readConfigFile } from '../../lib/input-file.ts';
import { editConfig, editsBetween } from './edit-config.ts';

const before = { name: 'h1', web: { port: 1, url: 'a' }, old: true };
const after = { name: 'h1', web: { port: 2, url: 'a' }, added: { list: ['no', '010'] } };

function fileWith(text: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'novacron-edit-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'host.json');
  writeFileSync(path, text, { mode: 0o640 });
  return path;
}

it.each([
  ['JSON', '{\n  // ours\n  "name": "h1",\n  "web": { "port": 1, "url": "a" },\n  "old": true,\n}\n'],
  ['YAML', '# ours\nname: h1\nweb:\n  port: 1\n  url: a\nold: true\n'],
  ['YAML in braces', '{name: h1, web: {port: 1, url: a}, old: true} # ours\n'],
  ['YAML from Windows', '\ufeff# ours\r\nname: h1\r\nweb: {port: 1, url: a}\r\nold: true\r\n'],
  ['YAML with carriage returns only', '# ours\rname: h1\rweb: {port: 1, url: a}\rold: true\r'],
])('keeps the comments and the mode of %s', async (_format, text) => {
  const path = fileWith(text);
  await editConfig(path, editsBetween(before, after));
  expect(readConfigFile({ path, schema: z.looseObject({}) })).toEqual(after);
  expect(readFileSync(path, 'utf8')).toContain(' ours');
  expect(statSync(path).mode & 0o777).toBe(0o640);
});

it.each([
  ['JSON', '{ "name": "h1"\n  "old": true }\n'],
  ['YAML', 'web:\n\tport: 1\n'],
])('names the line of a mistake in %s, and leaves the file as it is', async (_format, text) => {
  const path = fileWith(text);
  await expect(editConfig(path, editsBetween(before, after))).rejects.toThrow(`${path}: line 2`);
  expect(readFileSync(path, 'utf8')).toBe(text);
});
