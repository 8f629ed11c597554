/** A program written against a release keeps working: nothing that it may rely on is gone. */
import { beforeAll, describe, expect, it } from 'vitest';
import { installationRoot } from '../../lib/installation.ts';
import { describeClient } from './client.ts';
import { commandBreaks, describeCommands } from './commands.ts';
import { readFixture } from './fixture.ts';
import { describeInterface } from './interface.ts';
import { apiBreaks, describeApi, type Api } from './openapi.ts';

const loadMsMax = 120_000;

describe.each([
  { name: 'release 0.1.0', fixture: 'released-interface', list: describeInterface },
  { name: 'release 0.2.0', fixture: '0.2.0/interface', list: describeInterface },
  { name: 'the client of 0.2.0', fixture: '0.2.0/client', list: describeClient },
])('$name', ({ fixture, list }) => {
  const released = readFixture<Record<string, string[]>>(fixture);
  let current: Record<string, string[]>;
  beforeAll(async () => { current = await list(installationRoot); }, loadMsMax);

  it.each(Object.keys(released))('keeps its %s', (kind) => {
    expect(released[kind]!.length).toBeGreaterThan(0);
    expect(released[kind]!.filter((name) => !current[kind]!.includes(name))).toEqual([]);
  });
});

it('accepts the command lines of 0.2.0', async () => {
  expect(commandBreaks(readFixture('0.2.0/commands'), await describeCommands(installationRoot))).toEqual([]);
}, loadMsMax);

it('keeps the HTTP API and the SDK functions of 0.2.0', async () => {
  const released: Api = { routes: readFixture('0.2.0/routes'), schemas: readFixture('0.2.0/schemas') };
  expect(apiBreaks(released, await describeApi(installationRoot))).toEqual([]);
}, loadMsMax);
