/**
 * Four sites as processes: one is killed and comes back, then another one's place is taken by
 * somebody who sends garbage. What was answered stays, and proves itself to anybody.
 */
import { connect } from 'node:tls';
import { afterEach, expect, test } from 'vitest';
import type { SiteName, SiteVm } from '../../contracts/identity.ts';
import type { SiteOutcome } from '../../contracts/sites/ownership.ts';
import { Random } from '../../lab/sim/random.ts';
import { SiteProcesses } from '../../lab/sites.ts';
import { frameHeadBytes } from '../../lib/rpc/frames.ts';
import { secureContextOptions } from '../../lib/pki/tls.ts';

let sites: SiteProcesses;
afterEach(() => sites.end());

const seed = Number(process.env['NOVACRON_SEED'] ?? Date.now() % 1_000_000);

/** Connects as the site and sends what no site would say; answers how often it was thrown out. */
function sendGarbage(as: SiteName, to: readonly SiteName[]): () => number {
  const random = new Random(seed);
  const { tls } = sites.credentialsOf(as);
  const texts = ['{}', '{"kind":"status"}', '[[[[', '{"kind":"state","certificate":null}', ''];
  let endCount = 0;
  let isOver = false;
  const attack = (site: SiteName): void => {
    if (isOver) return;
    const socket = connect({
      host: '127.0.0.1', port: sites.credentialsOf(site).port, ...secureContextOptions(tls),
      checkServerIdentity: () => undefined,
    }, () => {
      const body = random.below(2) === 0 ? Buffer.from(`\u0001${random.pick(texts)}`)
        : Buffer.from(Array.from({ length: 300 }, () => random.below(256)));
      const head = Buffer.alloc(frameHeadBytes);
      head.writeUInt32BE(random.below(4) === 0 ? 0xffff_ffff : body.length);
      socket.write(Buffer.concat([head, body]));
    });
    socket.resume();
    socket.on('error', () => {});
    socket.once('close', () => {
      endCount += 1;
      setTimeout(() => attack(site), 20);
    });
  };
  for (const site of to) attack(site);
  return () => {
    isOver = true;
    return endCount;
  };
}

test(`a site falls, another one sends garbage, and nothing answered is lost (NOVACRON_SEED=${seed})`, { timeout: 120_000 }, async () => {
  sites = await SiteProcesses.prepare(4);
  const [a, b, c, d] = sites.names as [SiteName, SiteName, SiteName, SiteName];
  await Promise.all(sites.names.map((name) => sites.start(name)));
  const ofB = await sites.clientOf(b);
  const outcomes: SiteOutcome[] = [];
  const made: SiteVm[] = [];
  const create = async (count: number): Promise<void> => {
    for (let left = count; left > 0; left -= 1) {
      const vm = `b/vm-${made.length}` as SiteVm;
      const { verdict, outcome } = await ofB.ask({ kind: 'create', vm, epoch: 0 });
      expect(verdict).toMatchObject({ accepted: true, entry: { owner: b, epoch: 1 } });
      outcomes.push(outcome);
      made.push(vm);
    }
  };

  await create(5);
  // The primary: the others have to do without it, and to choose the next one.
  await sites.kill(a);
  await create(5);
  await sites.start(a);
  // Without d each request needs a, which has to catch up first.
  await sites.kill(d);
  const stop = sendGarbage(d, [a, b, c]);
  await create(10);
  const ofA = await sites.clientOf(a);
  for (const vm of made) {
    const { verdict: now, outcome } = await ofA.ask({ kind: 'read', vm });
    expect(now.entry).toMatchObject({ owner: b, epoch: 1 });
    outcomes.push(outcome);
  }
  expect(stop()).toBeGreaterThan(10);
  expect(outcomes.every((outcome) => sites.isProven(outcome))).toBe(true);
  const [first] = outcomes as [SiteOutcome];
  expect(sites.isProven({ ...first, result: first.result.replace('"b"', '"c"') })).toBe(false);
  expect(sites.isProven({ ...first, signatures: first.signatures.slice(1) })).toBe(false);
});
