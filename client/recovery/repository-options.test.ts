import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { defaultRetention } from '../../contracts/recovery/repository.ts';
import {
  readCredentials, readRepositoryKey, readRepositoryUrl, readStoreEndpoint,
} from './repository-options.ts';
import { readRetention } from './retention-text.ts';

const directory = mkdtempSync(join(tmpdir(), 'novacron-options-'));
afterAll(() => rmSync(directory, { recursive: true }));
function file(content: string): string {
  writeFileSync(join(directory, 'input'), content);
  return join(directory, 'input');
}
const refusal = (read: () => unknown): string => {
  try {
    return `accepted ${JSON.stringify(read())}`;
  } catch (error) {
    return (error as Error).message;
  }
};
const refusedWithoutSecret = /^input\/invalid(?!.*hunter2)/s;

it('reads locations, and refuses those with credentials without quoting them', () => {
  expect(['/mnt/off site/', 'file:///mnt/a/../b', 's3://points/east/'].map(readRepositoryUrl))
    .toEqual(['file:///mnt/off site', 'file:///mnt/b', 's3://points/east']);
  for (const text of ['', 'file://mnt', 's3://', 'ftp://a/b', 's3://me:hunter2@points', 's3://points/../a']) {
    expect(refusal(() => readRepositoryUrl(text))).toMatch(refusedWithoutSecret);
  }
  for (const text of ['https://me:hunter2@s3.example', 'https://s3.example:90000']) {
    expect(refusal(() => readStoreEndpoint(text, '--endpoint'))).toMatch(refusedWithoutSecret);
  }
});

it('reads retention tiers, which must grow', () => {
  expect(readRetention('all:1h, 1min:24h,1h:1w,1d:30d', '--retention')).toEqual(defaultRetention);
  for (const text of ['', '30d', 'all:1min', '1h:7d', 'all:1h,1h:30', 'all:2d,1h:1d', 'all:1h,2d:1d']) {
    expect(refusal(() => readRetention(text, '--retention')), text).toMatch(/^input\/invalid/);
  }
});

it('reads keys and credentials as editors and providers write them', () => {
  expect(readRepositoryKey(file(`\ufeff${'AB'.repeat(32)}\r\n`))).toBe('ab'.repeat(32));
  expect(refusal(() => readRepositoryKey(file('hunter2')))).toMatch(refusedWithoutSecret);
  expect(readCredentials(file('AWS_ACCESS_KEY_ID: a\r\naws_secret_access_key: b/+\r\n')))
    .toEqual({ aws_access_key_id: 'a', aws_secret_access_key: 'b/+' });
  expect(readCredentials(file('{"type": "service_account"}')))
    .toEqual({ google_service_account_key: '{"type":"service_account"}' });
  for (const text of ['AWS_SECRET_ACCESS_KEY=hunter2', '[default]\nkey = hunter2', 'key: [hunter2]', '- hunter2']) {
    expect(refusal(() => readCredentials(file(text))), text).toMatch(refusedWithoutSecret);
  }
});
