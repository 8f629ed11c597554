/** Real nftables, bridge and frames in namespaces of our own; needs root. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { MonitorProcess } from './monitor-process.ts';
import { endsTransaction, isOverflow } from './nft-changes.ts';
import { NicGate, type NicGateOptions } from './nic-gate.ts';

const tag = `ncg${process.pid % 100000}`;
const host = `${tag}h`;
const guest = `${tag}g`;
const peer = `${tag}p`;
const mac = '52:54:00:00:00:01';
const tapName = 'nvtest0';
const nic = { macAddress: mac, tapName };
const enter = ['ip', 'netns', 'exec', host];

const ip = (...args: readonly string[]): string =>
  execFileSync('ip', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] });

function missing(): string | null {
  if (process.getuid?.() !== 0) return 'root';
  try {
    execFileSync('nft', ['--version']);
    ip('netns', 'add', `${tag}t`);
    ip('netns', 'del', `${tag}t`);
    return null;
  } catch (error) {
    return `nft and network namespaces (${String(error).slice(0, 80)})`;
  }
}
const lacking = missing();
if (lacking !== null) console.warn(`nic-gate tests are skipped: ${lacking} missing`);

/** Whether one ping from a namespace is answered. */
function pings(from: string, address: string): boolean {
  try {
    ip('netns', 'exec', from, 'busybox', 'ping', '-c', '1', '-W', '1', address);
    return true;
  } catch {
    return false;
  }
}

const nft = (input: string): string =>
  execFileSync('ip', [...enter.slice(1), 'sh', '-c', 'cat | nft -f -'], { input, encoding: 'utf8' });
/** Without the times of leases, and in one order. */
const table = (): string[] => nft('list table bridge novacron')
  .replace(/ timeout \w+ expires \w+/g, '').split(/[\n,{}]/).map((part) => part.trim()).toSorted();
const patiently = { timeout: 20_000, interval: 20 };

async function watchingGate(options: Partial<NicGateOptions> = {}): Promise<NicGate> {
  const gate = await NicGate.open({ tapPrefix: 'nv', enter, ...options });
  onTestFinished(() => gate.close());
  await vi.waitFor(gate.check, patiently);
  return gate;
}

/** Makes a change, and waits until the gate has noticed and repaired it. */
async function repaired(gate: NicGate, change: () => unknown): Promise<void> {
  const { lossCount } = gate;
  change();
  await vi.waitFor(() => {
    expect(gate.lossCount).toBeGreaterThan(lossCount);
    gate.check();
  }, patiently);
}

function scratch(): string {
  const directory = mkdtempSync(join(tmpdir(), 'novacron-nic-gate-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

describe.skipIf(lacking !== null)('NIC gate', () => {
  beforeAll(() => {
    for (const space of [host, guest, peer]) ip('netns', 'add', space);
    const inHost = (...args: readonly string[]): string => ip('-n', host, ...args);
    inHost('link', 'add', 'br0', 'type', 'bridge', 'forward_delay', '0');
    inHost('link', 'set', 'br0', 'up');
    // A veth stands for a tap: the bridge and nftables treat both as ports.
    inHost('link', 'add', tapName, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', guest);
    inHost('link', 'add', 'plain0', 'type', 'veth', 'peer', 'name', 'eth0', 'netns', peer);
    for (const port of [tapName, 'plain0']) inHost('link', 'set', port, 'master', 'br0', 'up');
    ip('-n', guest, 'link', 'set', 'eth0', 'address', mac);
    for (const [space, address] of [
      [guest, '198.18.1.10/24'],
      [peer, '198.18.1.20/24'],
    ] as const) {
      ip('-n', space, 'addr', 'add', address, 'dev', 'eth0');
      ip('-n', space, 'link', 'set', 'eth0', 'up');
    }
  });
  afterAll(() => {
    for (const space of [host, guest, peer]) ip('netns', 'del', space);
  });

  test('frames pass only while the card is open, in both directions', async () => {
    expect(pings(guest, '198.18.1.20')).toBe(true);
    const gate = await NicGate.open({ tapPrefix: 'nv', enter });
    expect(pings(guest, '198.18.1.20')).toBe(false);
    expect(pings(peer, '198.18.1.10')).toBe(false);
    await gate.admit(nic);
    expect(pings(guest, '198.18.1.20')).toBe(true);
    expect(pings(peer, '198.18.1.10')).toBe(true);
    expect(await gate.list()).toEqual([{ ...nic, remainingMs: null }]);
    await gate.shut(nic);
    await gate.shut(nic);
    expect(pings(peer, '198.18.1.10')).toBe(false);
    expect(await gate.isOpen(nic)).toBe(false);
    gate.close();
  }, 30_000);

  test('another address behind the same tap does not pass', async () => {
    const gate = await NicGate.open({ tapPrefix: 'nv', enter });
    await gate.admit({ ...nic, macAddress: '52:54:00:00:00:99' });
    expect(pings(guest, '198.18.1.20')).toBe(false);
    await gate.shut({ ...nic, macAddress: '52:54:00:00:00:99' });
    gate.close();
  }, 30_000);

  const nftPids = (): string[] => ip('netns', 'pids', host).match(/\d+/g) ?? [];

  test('replaces its leaking nft processes without a loss, and still sees a foreign change', async () => {
    const gate = await watchingGate({ changesPerProcess: 8 });
    const first = nftPids();
    expect(first.length).toBeGreaterThanOrEqual(2);
    await vi.waitFor(async () => {
      await gate.admit(nic, { leaseMs: 60_000 });
      expect(nftPids().filter((pid) => first.includes(pid))).toEqual([]);
    }, patiently);
    expect(await gate.isUnchangedSince(0)).toBe(true);
    await repaired(gate, () => nft('flush table bridge novacron'));
    await gate.shut(nic);
  }, 60_000);

  test('leaves no process when it is closed in the middle of a repair', async () => {
    const gate = await NicGate.open({ tapPrefix: 'nv', enter });
    await sleep(0);
    gate.close();
    await sleep(500);
    await vi.waitFor(() => expect(nftPids()).toEqual([]), patiently);
  }, 30_000);

  test('a monitor that is replaced again and again reports each transaction once', async () => {
    const gate = await watchingGate();
    const [seen, pids, onEnd] = [[] as number[], new Set<string>(), vi.fn()];
    const onLine = (line: string) => endsTransaction(line) && seen.push(Number(line.split(' ')[3]));
    const monitor = new MonitorProcess([...enter, 'nft', 'monitor'], { onLine, onEnd },
      { lineCount: 40, isCheckpoint: endsTransaction, isOverflow });
    onTestFinished(() => monitor.close());
    await vi.waitFor(async () => {
      await Promise.all([1, 2, 3].map(() => gate.admit(nic, { leaseMs: 60_000 })));
      for (const pid of nftPids()) pids.add(pid);
      expect(pids.size).toBeGreaterThan(9);
    }, patiently);
    expect(seen.length).toBeGreaterThan(20);
    expect(seen).toEqual(seen.map((_, at) => seen[0]! + at));
    expect(onEnd).not.toHaveBeenCalled();
    await gate.shut(nic);
  }, 60_000);

  test('a lease ends by itself, and a renewal lengthens it without a gap', async () => {
    const gate = await watchingGate();
    await gate.admit(nic, { leaseMs: 600 });
    await gate.admit(nic, { leaseMs: 60_000 });
    const [open] = await gate.list();
    expect(open?.remainingMs).toBeGreaterThan(30_000);
    await gate.admit(nic, { leaseMs: 600 });
    // No process of ours is left that could shut it.
    gate.close();
    expect(pings(guest, '198.18.1.20')).toBe(true);
    await new Promise((resolve) => {
      setTimeout(resolve, 700);
    });
    expect(pings(guest, '198.18.1.20')).toBe(false);
  }, 30_000);

  test('a pause outlasts a renewal, and ends by itself after the runner has died', async () => {
    const gate = await watchingGate();
    await gate.pause(nic, 60_000);
    await gate.admit(nic);
    expect(pings(guest, '198.18.1.20')).toBe(false);
    await gate.pause(nic, 200);
    expect(await gate.isUnchangedSince(0)).toBe(true);
    gate.close();
    await expect.poll(() => pings(guest, '198.18.1.20'), patiently).toBe(true);
  }, 30_000);

  test('a restarted runner takes the elements over', async () => {
    const before = await NicGate.open({ tapPrefix: 'nv', enter });
    await before.admit(nic);
    before.close();
    const after = await NicGate.open({ tapPrefix: 'nv', enter });
    expect(await after.isOpen(nic)).toBe(true);
    expect(pings(guest, '198.18.1.20')).toBe(true);
    await after.shut(nic);
    after.close();
  }, 30_000);

  test('a refused change is an error, the next one works, and opening is quick', async () => {
    const gate = await NicGate.open({ tapPrefix: 'nv', enter });
    await expect(gate.admit({ macAddress: 'x"; flush ruleset', tapName })).rejects.toThrow(
      /not a card/,
    );
    gate.close();
    await expect(gate.admit(nic)).rejects.toMatchObject({ code: 'host/network' });
    const again = await watchingGate();
    const [admitted, started]: [number[], number[]] = [[], []];
    for (let round = 0; round < 15; round += 1) {
      const beganMs = performance.now();
      await again.admit(nic);
      admitted.push(performance.now() - beganMs);
      const startMs = performance.now();
      ip('netns', 'exec', host, 'nft', 'list', 'tables');
      started.push(performance.now() - startMs);
    }
    const median = (figures: number[]): number => figures.toSorted((a, b) => a - b)[7] ?? 0;
    // One nft for all changes: a process for each would be in the way of the first frame.
    console.log(`NIC gate: admit ${median(admitted)} ms, a process ${median(started)} ms`);
    expect(median(admitted)).toBeLessThan(median(started));
    again.close();
  }, 30_000);

  test.each([
    'flush ruleset', 'delete table bridge novacron', 'flush table bridge novacron',
    'flush chain bridge novacron from', 'flush chain bridge novacron to; delete chain bridge novacron to',
    'flush set bridge novacron senders', 'add table bridge novacron { flags dormant; }',
    'insert rule bridge novacron from accept',
    `add element bridge novacron senders { 52:54:00:00:00:99 . "${tapName}" }`,
    'flush ruleset; add table bridge novacron; add set bridge novacron taps { type mark; }',
  ])('the table is restored after `%s`', async (command) => {
    const gate = await watchingGate();
    await gate.admit(nic);
    await gate.admit({ macAddress: '52:54:00:00:00:02', tapName: 'nvleased' }, { leaseMs: 600_000 });
    const before = table();
    await repaired(gate, () => nft(command));
    expect(table()).toEqual(before);
  }, 30_000);

  test.each([
    'flush ruleset', 'delete table inet novacron', 'insert rule inet novacron uids_70000 accept',
  ])("the VMs' users cannot send to the host after `%s`", async (command) => {
    ip('-n', host, 'link', 'set', 'lo', 'up');
    const gate = await watchingGate({ vmUids: { uidBase: 70_000, inUse: [70_001, 200_000] } });
    await repaired(gate, () => nft(command));
    const sends = (uid: number): boolean => spawnSync('ip', [...enter.slice(1),
      'setpriv', `--reuid=${uid}`, 'bash', '-c', 'echo > /dev/udp/127.0.0.1/7233']).status === 0;
    expect([69_999, 70_000, 70_999, 71_000, 200_000].filter(sends)).toEqual([69_999, 71_000]);
  }, 30_000);

  test('a thousand cards are restored', async () => {
    const recordPath = join(scratch(), 'nic-gate.json');
    const elements = Array.from({ length: 1_000 }, (_, index) =>
      ({ tapName, macAddress: `52:54:00:00${index.toString(16).padStart(4, '0').replace(/../g, ':$&')}` }));
    writeFileSync(recordPath, JSON.stringify({ version: 1, elements }));
    const gate = await watchingGate({ recordPath });
    await repaired(gate, () => nft('flush ruleset'));
    expect(await gate.list()).toHaveLength(1_000);
  }, 30_000);

  test('its own changes and other tables cause no repair', async () => {
    const gate = await watchingGate();
    await gate.admit(nic, { leaseMs: 5_000 });
    await gate.shut(nic);
    nft('add table inet filter; add table bridge novacron2; delete table bridge novacron2');
    // Events come in order, so this one shows that the others were read.
    await repaired(gate, () => nft('flush ruleset'));
    expect(gate.lossCount).toBe(1);
  }, 30_000);

  test('a change is known at once to whoever asks', async () => {
    const gate = await watchingGate();
    expect(await gate.isUnchangedSince(0)).toBe(true);
    nft('flush chain bridge novacron from');
    expect(await gate.isUnchangedSince(0)).toBe(false);
  }, 30_000);

  test('a monitor whose socket has overflowed is replaced', async () => {
    const directory = scratch();
    // The first monitor says so when it is told to, and then misses everything.
    const gate = await watchingGate({ enter: [...enter, 'sh', '-c', `
      if [ "$2" = monitor ] && mkdir ${directory}/first 2>/dev/null; then
        setpriv --pdeathsig KILL "$@" &
        until [ -e ${directory}/overflow ]; do sleep 0.05; done
        kill $!; echo '# ERROR: We lost some netlink events!'; exec sleep 60
      fi; exec "$@"`, 'sh'] });
    await gate.admit(nic);
    await repaired(gate, () => writeFileSync(join(directory, 'overflow'), ''));
    await repaired(gate, () => nft('flush ruleset'));
    expect(await gate.isOpen(nic)).toBe(true);
  }, 30_000);

  test('a call that meets a missing table restores all of it and goes on', async () => {
    const gate = await watchingGate();
    const other = { macAddress: '52:54:00:00:00:02', tapName: 'nvother' };
    await gate.admit(other);
    // Synchronous, so the call begins before the monitor is read.
    nft('flush ruleset');
    await gate.admit(nic);
    expect(table()).toEqual(expect.arrayContaining(['"nvother"', `"${tapName}"`]));
    expect(pings(guest, '198.18.1.20')).toBe(true);
  }, 30_000);

  test('a saved ruleset brings back no card that was shut, and lengthens no lease', async () => {
    const gate = await watchingGate();
    const leased = { macAddress: '52:54:00:00:00:02', tapName: 'nvleased' };
    await gate.admit(nic);
    await gate.admit(leased, { leaseMs: 3_000_000 });
    const saved = nft('list ruleset');
    await gate.shut(nic);
    await gate.admit(leased, { leaseMs: 100_000 });
    await repaired(gate, () => nft(`flush ruleset\n${saved}\nadd element bridge novacron taps { nvgone }`));
    const [open, ...others] = await gate.list();
    expect([open?.tapName, others]).toEqual(['nvleased', []]);
    expect(open?.remainingMs).toBeLessThan(100_000);
    expect(table()).not.toContain('"nvgone"');
  }, 30_000);

  test('the next runner restores a table that was flushed while none ran', async () => {
    const recordPath = join(scratch(), 'nic-gate.json');
    const before = await watchingGate({ recordPath });
    await before.admit({ macAddress: '52:54:00:00:00:02', tapName: 'nvgone' });
    await before.admit(nic);
    await vi.waitFor(() => expect(readFileSync(recordPath, 'utf8')).toContain(tapName), patiently);
    before.close();
    nft('flush ruleset');
    const after = await watchingGate({ recordPath });
    expect(await after.list()).toEqual([{ ...nic, remainingMs: null }]);
    await after.shut(nic);
    expect(readFileSync(recordPath, 'utf8')).not.toContain(tapName);
  }, 30_000);

  test('the check fails while no monitor runs, and what it missed is repaired', async () => {
    const directory = scratch();
    const gate = await watchingGate({ enter: [...enter, 'sh', '-c',
      `if [ "$2" = monitor ]; then [ -e ${directory}/broken ] && exit 1; echo $$ > ${directory}/pid; fi; exec "$@"`, 'sh'] });
    await gate.admit(nic);
    execFileSync('touch', [join(directory, 'broken')]);
    process.kill(Number(readFileSync(join(directory, 'pid'), 'utf8')), 'SIGKILL');
    await vi.waitFor(() => expect(gate.check).toThrow(/nft monitor` ended/), patiently);
    nft('flush ruleset');
    rmSync(join(directory, 'broken'));
    await vi.waitFor(gate.check, patiently);
    expect(await gate.isOpen(nic)).toBe(true);
  }, 30_000);

  test('two runners in one namespace restore their own cards, and then rest', async () => {
    const [first, second] = [await watchingGate(), await watchingGate()];
    const other = { macAddress: '52:54:00:00:00:02', tapName: 'plain0' };
    await first.admit(nic);
    await second.admit(other);
    await repaired(first, () => nft('flush ruleset'));
    await vi.waitFor(async () => expect(await first.list()).toHaveLength(2), patiently);
    await vi.waitFor(second.check, patiently);
    expect([first.lossCount, second.lossCount]).toEqual([1, 1]);
    await second.shut(other);
  }, 30_000);

  test('an nft that is slow to start is waited for', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    const warn = vi.fn();
    const opening = NicGate.open({ tapPrefix: 'nv', enter, log: { warn, error: vi.fn() } });
    while (vi.getTimerCount() === 0) await Promise.resolve();
    vi.advanceTimersByTime(60_000);
    (await opening).close();
    expect(warn).toHaveBeenCalledWith({ reason: 'nft did not answer in 60 s' }, 'waiting for nft');
  }, 30_000);
});
