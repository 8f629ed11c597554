/** How the two ends of `novacron-relay` find each other; an echo stands for the target's QEMU. */
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createConnection, createServer } from 'node:net';
import type { Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { scriptPath } from '../../lib/installation.ts';
import { freePort } from '../../runners/free-port.ts';
import { Relays } from '../support/relays.ts';

describe('the ends of a relay', () => {
  let dir: string;
  let port: number;
  let relays: Relays;
  let echo: Server;

  const startSource = (to = port) => relays.startSource(join(dir, 'out'), to);
  const startTarget = () => relays.startTarget(join(dir, 'in'), port);
  const echoed = (): Promise<string> => text(createConnection(join(dir, 'out')).end('QEVM'));

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), 'novacron-relay-'));
    [relays, port] = await Promise.all([Relays.open(dir), freePort()]);
    echo = createServer({ allowHalfOpen: true }, (socket) => socket.pipe(socket));
    await once(echo.listen(join(dir, 'in')), 'listening');
  });
  afterEach(async () => {
    await relays.close();
    echo.close();
    await rm(dir, { recursive: true });
  });

  it('have shaken hands before QEMU connects', async () => {
    const doorPort = await freePort();
    const door = createServer({ allowHalfOpen: true }, (near) => {
      const far = createConnection({ host: '127.0.0.1', port, allowHalfOpen: true });
      near.pipe(far).on('error', () => near.destroy());
      far.pipe(near).on('error', () => far.destroy());
    }).listen(doorPort);
    await startTarget();
    await startSource(doorPort);
    door.close();
    expect(await echoed()).toBe('QEVM');
  });

  it('read comments and relative paths in the host\'s file, as the installed command', async () => {
    const path = join(dir, 'h1.json');
    await writeFile(path, `# Edited by hand.\n${(await readFile(path, 'utf8')).replaceAll(`${dir}/`, '')}`);
    await startTarget();
    relays.command = [process.execPath, scriptPath('runners/data-plane/relay-command.ts')];
    await startSource();
    expect(await echoed()).toBe('QEVM');
  });

  it('may be started the source first', async () => {
    await startSource();
    await startTarget();
    expect(await echoed()).toBe('QEVM');
  });

  it.each(['source', 'target'] as const)('may be started anew: the %s', async (side) => {
    const ends = { target: await startTarget(), source: await startSource() };
    await ends[side].kill();
    await (side === 'source' ? startSource() : startTarget());
    expect(await echoed()).toBe('QEVM');
  });
});
