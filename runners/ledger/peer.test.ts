import { EventEmitter } from 'node:events';
import type { TLSSocket } from 'node:tls';
import { pino } from 'pino';
import { expect, it, onTestFinished, vi } from 'vitest';
import { encodeFrame, FrameDecoder } from '../../lib/rpc/frames.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import type { LedgerCore, VmListener } from './core.ts';
import { LedgerPeer } from './peer.ts';

const mib = 1024 * 1024;

/** A peer's end that reads only when it is told to. */
class LazySocket extends EventEmitter {
  writableLength = 0;
  destroyed = false;
  readonly messages: Record<string, unknown>[] = [];
  readonly #decoder = new FrameDecoder();

  write(frame: Buffer): void {
    this.writableLength += frame.length;
    this.messages.push(...this.#decoder.push(frame) as Record<string, unknown>[]);
  }
  pause(): void {}
  resume(): void {}
  isPaused(): boolean {
    return false;
  }
  readAll(): void {
    this.writableLength = 0;
    this.emit('drain');
  }
}

it('makes a backup as fast as it is read, and one at a time', async () => {
  const socket = new LazySocket();
  const state = { version: 1, index: 1, vms: [], hosts: [], ended: ['x'.repeat(8 * mib)] };
  new LedgerPeer({
    socket: socket as unknown as TLSSocket, logger: pino({ level: 'silent' }),
    core: { confirm: async () => {}, state: { store: () => state } } as unknown as LedgerCore,
    permits: { permitOf: () => null }, restore: {} as never,
    identity: { role: 'operator', name: 'ada' }, revoked: {} as RevocationList,
  }).serve();
  const ask = (id: number): boolean =>
    socket.emit('data', encodeFrame({ version: 1, id, op: 'take-backup' }));
  ask(1);
  await new Promise(setImmediate);
  expect(socket.messages, 'other requests get a turn while it is encoded').toHaveLength(0);
  const untilIdle = async (): Promise<void> => {
    for (let round = 0; round < 200; round += 1) await new Promise(setImmediate);
  };
  await expect.poll(() => socket.messages.length).toBeGreaterThan(10);
  await untilIdle();
  expect(socket.writableLength).toBeLessThan(2 * mib);
  ask(2);
  await expect.poll(() => socket.messages.at(-1)).toMatchObject({ id: 2, error: {
    detail: 'one backup at a time' } });
  const isWhole = (): boolean => socket.messages.some(({ more }) => more === false);
  for (let reads = 0; reads < 20 && !isWhole(); reads += 1) {
    socket.readAll();
    await untilIdle();
    expect(socket.writableLength).toBeLessThan(2 * mib);
  }
  expect(isWhole()).toBe(true);
});

it("sends a host a switchover's latest entry late, and every other at once", async () => {
  vi.useFakeTimers({ toFake: ['setTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  const socket = new LazySocket();
  let entry = { vm: 'web', phase: 'preparing', owner: 'h1', quiesced: null, cause: 'prepare',
    spec: { boot: {}, disks: [] } } as unknown as VmEntry;
  let listener: VmListener;
  const core = {
    confirm: async () => {}, readVm: () => entry,
    state: { vm: () => null, history: { isHeld: () => false } },
    onVmChange: (_vm: string, given: VmListener) => { listener = given; },
  };
  new LedgerPeer({
    socket: socket as unknown as TLSSocket, logger: pino({ level: 'silent' }),
    core: core as unknown as LedgerCore, permits: { permitOf: () => null },
    restore: { restorer: { attach: () => {}, trusts: () => true } } as never,
    identity: { role: 'host', name: 'h1' }, revoked: {} as RevocationList,
  }).serve();
  socket.emit('data', encodeFrame({ version: 1, id: 1, op: 'watch-vm', vm: 'web' }));
  await new Promise(setImmediate);
  const change = (cause: string, fields = {}) => listener(entry = { ...entry, ...fields, cause });
  const sent = () => socket.messages.splice(0).map(({ items }) => (items as VmEntry[])[0]?.cause);
  change('quiesced', { quiesced: {} });
  change('commit', { phase: 'unsettled', owner: 'h2', previous: 'h1' });
  expect(sent()).toEqual(['prepare']);
  vi.runAllTimers();
  expect(sent()).toEqual(['commit']);
  change('started');
  change('settle', { phase: 'owned' });
  change('arrival', { phase: 'unsettled', previous: null });
  change('witnessed', { phase: 'preparing', protection: { fencing: 'witness' } });
  expect(sent()).toEqual(['settle', 'arrival', 'witnessed']);
  vi.runAllTimers();
  expect(sent()).toEqual([]);
});
