/** The protocol as built, in every interleaving within the bounds of its model. */
import { spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';

// In a process of its own: 1.2 GB, which a test worker is not given.
test('the bounds of docs/models/local2.cfg', async () => {
  const script = fileURLToPath(new URL('../ownership/explore.ts', import.meta.url));
  const child = spawn(process.execPath, ['--max-old-space-size=4000', script], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  let text = '';
  for await (const chunk of child.stdout) text += String(chunk);
  const { violation, trace, states } = JSON.parse(text);
  expect({ violation, trace }).toEqual({ violation: null, trace: [] });
  expect(states).toBeGreaterThan(1_000_000);
}, 300_000);
