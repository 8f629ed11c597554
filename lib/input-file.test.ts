import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from 'vitest';

it('waits for a slow command that writes to its standard input', async () => {
  const child = spawn(process.execPath, ['--input-type=module', '--eval', `
    import { readInputText } from ${JSON.stringify(`${import.meta.dirname}/input-file.ts`)};
    console.error(process.stdin.isTTY);
    console.log(readInputText('/dev/stdin'));`]);
  const printed = text(child.stdout);
  await once(child.stderr, 'data');
  child.stdin.write('name: ');
  await sleep(200);
  child.stdin.end('web');
  expect(await printed).toBe('name: web\n');
}, 60_000);
