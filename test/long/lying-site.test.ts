/**
 * Sites as processes, one of which lies: the others find it and go on, and by its proof alone it
 * loses its vote. What it says against others costs nobody anything.
 */
import { afterEach, expect, test } from 'vitest';
import type { CodedError } from '../../contracts/failures.ts';
import type { SiteName, SiteVm } from '../../contracts/identity.ts';
import type { SiteGroupView, SiteMemberView } from '../../contracts/sites/group.ts';
import { SiteProcesses } from '../../lab/sites.ts';
import { connectSite } from '../../client/site-client.ts';
import type { SiteClient } from '../../client/site-client.ts';

let sites: SiteProcesses;
const ends: (() => void)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0)) end();
  await sites.end();
});

/** A change of the voters takes a second or two on a quiet machine. */
const untilMs = 120_000;

/** So many sites, of which d lies; a client of each honest one. */
async function raise(count: number, lie: string): Promise<Map<SiteName, SiteClient>> {
  sites = await SiteProcesses.prepare(count);
  const liar = sites.names[3]!;
  await Promise.all(sites.names.map((name) => sites.start(name, name === liar ? { lie } : {})));
  const clients = new Map<SiteName, SiteClient>();
  for (const name of sites.names) {
    if (name === liar) continue;
    const client = connectSite(await sites.connectionFor(name, { role: 'control', name: 'worker' }));
    clients.set(name, client);
    ends.push(() => client.close());
  }
  return clients;
}

let made = 0;
/** A site that was behind says nothing of what it has missed: then it is asked anew, as all do. */
async function create(client: SiteClient, by: SiteName): Promise<void> {
  for (const endsAtMs = Date.now() + untilMs; ;) {
    made += 1;
    try {
      const { verdict, outcome } = await client.ask(
        { kind: 'create', vm: `${by}/vm-${made}` as SiteVm, epoch: 0 });
      expect(verdict).toMatchObject({ accepted: true, entry: { owner: by } });
      expect(sites.isProven(outcome)).toBe(true);
      return;
    } catch (error) {
      const isOpen = (error as Partial<CodedError>).code === 'ownership/unreachable';
      if (!isOpen || Date.now() > endsAtMs) throw error;
    }
  }
}

/** The honest sites' word of d, with events meanwhile: a liar shows itself by what it says of them. */
async function seenOf(
  clients: Map<SiteName, SiteClient>, isSeen: (d: SiteMemberView, group: SiteGroupView) => boolean,
): Promise<readonly SiteGroupView[]> {
  for (const endsAtMs = Date.now() + untilMs; ;) {
    for (const [name, client] of clients) await create(client, name);
    const views = await Promise.all([...clients.values()].map((client) => client.look()));
    if (views.every((view) => isSeen(view.members[3]!, view))) return views;
    if (Date.now() > endsAtMs) throw new Error(JSON.stringify(views.map(({ members }) => members)));
  }
}

const honest = (views: readonly SiteGroupView[]): boolean =>
  views.every(({ members }) => members.every(({ isLiar }, member) => isLiar === (member === 3)));

test('of four sites one is proven to lie: it keeps its vote, and the others go on', async () => {
  const clients = await raise(4, 'wrong-votes');
  const views = await seenOf(clients, ({ isLiar }) => isLiar);
  expect(honest(views)).toBe(true);
  expect(views[0]!.members.map(({ hasVote }) => hasVote)).toEqual([true, true, true, true]);
  expect(views.some(({ members }) => members[3]!.offences.includes('equivocation'))).toBe(true);
});

test('with a spare site the liar loses its vote, and one more site may fall', async () => {
  const clients = await raise(5, 'wrong-votes');
  const views = await seenOf(clients, ({ hasVote }, { isChanging }) => !hasVote && !isChanging);
  expect(honest(views)).toBe(true);
  expect(views[0]!.members.map(({ hasVote }) => hasVote)).toEqual([true, true, true, false, true]);
  const [a, b, c] = sites.names as [SiteName, SiteName, SiteName];
  await sites.kill(b);
  for (const name of [a, c]) await create(clients.get(name)!, name);
});

test('forged proof against others takes nobody\'s vote, and shows who has forged it', async () => {
  const clients = await raise(5, 'usurpation');
  const views = await seenOf(clients, ({ offences }) => offences.includes('tampering'));
  expect(views.every(({ members }) =>
    members.every(({ isLiar }) => !isLiar))).toBe(true);
  expect(views[0]!.members.map(({ hasVote }) => hasVote)).toEqual([true, true, true, true, false]);
});
