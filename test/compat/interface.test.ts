/** A program written against release 16ff700 keeps working: no name that it had is gone. */
import { readFileSync } from 'node:fs';
import { beforeAll, expect, it } from 'vitest';
import { installationRoot } from '../../lib/installation.ts';
import { describeInterface } from './interface.ts';

const released: Record<string, string[]> =
  JSON.parse(readFileSync(new URL('released-interface.json', import.meta.url), 'utf8'));
let current: Record<string, string[]>;
beforeAll(async () => { current = await describeInterface(installationRoot); }, 120_000);

it.each(Object.keys(released))('keeps the released %s', (kind) => {
  expect(released[kind]!.length).toBeGreaterThan(0);
  expect(released[kind]!.filter((name) => !current[kind]!.includes(name))).toEqual([]);
});
