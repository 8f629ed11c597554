/**
 * QEMU's own migration through `novacron-relay`: one guest goes on from VMM to VMM, plain, by
 * multifd and by post-copy. Somebody else stands between the VMMs and the relays on both sides and
 * takes the digest of what passes.
 */
import { createHash } from 'node:crypto';
import type { Hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { createConnection, createServer } from 'node:net';
import type { Server } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { mib } from '../../contracts/units.ts';
import { relayProgram } from '../../lab/bench/engines/relay.ts';
import { Relays } from '../support/relays.ts';
import { EngineLab, missingParts } from '../support/engine-lab.ts';
import type { Vmm } from '../support/engine-lab.ts';

const lacking = existsSync(relayProgram) ? missingParts() : relayProgram;
if (lacking !== null) console.warn(`moves through the relay are skipped: ${lacking} missing`);

/**
 * No multiple of 256 KiB. From memory that is one, QEMU before 9.0 takes its marks of written pages
 * by a short cut that leaves TCG's address cache as it is, and misses the next writes to them.
 */
const memoryBytes = 256 * mib + 8192;

/** Passes connections on and takes the digest of what goes forward, a channel each. */
class Tap {
  readonly #hashes: Hash[] = [];
  readonly #server: Server;

  constructor(path: string, onward: string) {
    this.#server = createServer({ allowHalfOpen: true }, (near) => {
      const far = createConnection({ path: onward, allowHalfOpen: true });
      const hash = createHash('sha256');
      this.#hashes.push(hash);
      near.on('data', (piece: Buffer) => hash.update(piece));
      near.pipe(far).on('error', () => near.destroy());
      far.pipe(near).on('error', () => far.destroy());
    }).listen(path);
  }

  digests(): string[] {
    this.#server.close();
    return this.#hashes.map((hash) => hash.digest('hex'));
  }
}

const capabilities = ['multifd', 'postcopy-ram', 'postcopy-preempt'] as const;
type Capability = (typeof capabilities)[number];

describe.skipIf(lacking !== null)('the stream relay, QEMU 7.2', () => {
  let lab: EngineLab;
  let relays: Relays;
  let guest: Vmm;
  const consoles: Vmm[] = [];
  let moveCount = 0;

  beforeAll(async () => {
    lab = new EngineLab();
    await lab.open();
    relays = await Relays.open(join(lab.dir, 'relays'));
    const load = 'novacron.pattern=32M novacron.rate=4M';
    guest = await lab.vmm({ memoryBytes, vcpuCount: 1, load });
    consoles.push(guest);
    await guest.ticked(10);
  });
  afterAll(() => relays.close().then(() => lab.close()));

  async function configure(vmm: Vmm, wanted: readonly Capability[]): Promise<void> {
    const states = [
      { capability: 'x-ignore-shared', state: false }, { capability: 'return-path', state: true },
      ...capabilities.map((capability) => ({ capability, state: wanted.includes(capability) })),
    ];
    await vmm.run('migrate-set-capabilities', { capabilities: states });
  }

  /** Moves the guest; answers the source relay's figures once both streams were found equal. */
  async function move(wanted: readonly Capability[]): Promise<Readonly<Record<string, unknown>>> {
    moveCount += 1;
    const path = (name: string): string => join(lab.dir, `${name}${moveCount}`);
    const target = await lab.vmm({ memoryBytes, vcpuCount: 1, incoming: true });
    await Promise.all([configure(guest, wanted), configure(target, wanted)]);
    const pair = await relays.start({ from: path('relay'), to: path('arrival') });
    const taps = [new Tap(path('out'), path('relay')), new Tap(path('arrival'), path('in'))];
    await target.run('migrate-incoming', { uri: `unix:${path('in')}` });
    const from = guest.events.length;
    await guest.run('migrate', { uri: `unix:${path('out')}` });
    if (wanted.includes('postcopy-ram')) {
      await guest.seen('MIGRATION', { from, status: 'active' });
      await guest.run('migrate-start-postcopy');
    }
    await guest.seen('MIGRATION', { from, status: 'completed' });
    await target.seen('MIGRATION', { status: 'completed' });
    const [figures, arrived] = await pair.ended;
    expect([figures['msg'], arrived['msg']]).toEqual(['ended', 'ended']);
    expect(arrived['streamBytes']).toBe(figures['streamBytes']);
    const [left, came] = taps.map((tap) => tap.digests());
    expect(left?.length).toBe(figures['channels']);
    expect(came).toEqual(left);
    consoles.push(target);
    guest.kill();
    guest = target;
    await guest.ticked(10);
    return figures;
  }

  test.each([
    { way: 'plain', wanted: [] },
    { way: 'multifd', wanted: ['multifd'] },
    { way: 'post-copy with urgent pages', wanted: ['postcopy-ram', 'postcopy-preempt'] },
  ] as const)('carries it bit for bit: $way', async ({ way, wanted }) => {
    const figures = await move(wanted);
    console.log(`${way}: ${JSON.stringify(figures)}`);
    const [stream, lane, other] = ['streamBytes', 'laneBytes', 'otherBytes'].map(
      (key) => Number(figures[key]));
    expect(lane).toBeLessThan((stream ?? 0) * 0.6);
    // Pages that were not recognised would be here.
    expect(other).toBeLessThan((stream ?? 0) * 0.1);
    // One text, for a line may begin at one VMM and end at the next.
    const text = consoles.map((vmm) => vmm.log).join('');
    const ticks = [...text.matchAll(/tick (\d+) failures (\d+)/g)].map(
      ([, tick, failures]) => [Number(tick), Number(failures)]);
    expect(ticks).toEqual(ticks.map((_, index) => [(ticks[0]?.[0] ?? 0) + index, 0]));
    expect(text).not.toMatch(/damaged|panic/i);
  });
});
