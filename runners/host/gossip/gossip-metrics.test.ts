import { Registry } from 'prom-client';
import { expect, it } from 'vitest';
import type { GossipedHost, GossipedCapacity } from '../../../contracts/host-capacity.ts';
import { hostName } from '../../../contracts/identity.ts';
import { registerGossipMetrics } from './gossip-metrics.ts';

it('are what is heard at each scrape; who is down is not waited for', async () => {
  const registry = new Registry();
  const of = (name: string, isUp: boolean, ageMs: number | null): GossipedHost =>
    ({ host: hostName(name), isUp, room: ageMs === null ? null : { ageMs } as GossipedCapacity });
  let heard = [of('a', true, 700), of('b', true, 900), of('c', false, 60_000), of('d', true, null), of('e', true, 2_500)];
  const datagrams = { sent: 4, heard: 3, refused: 2 };
  registerGossipMetrics(registry, {
    heard: () => heard, datagrams, words: { news: 5, known: 6, refused: 7 } });
  datagrams.refused += 1;
  const text = await registry.metrics();
  for (const line of [
    'novacron_gossip_hosts{state="up"} 4', 'novacron_gossip_hosts{state="down"} 1',
    'novacron_gossip_age_seconds{of="median"} 0.9', 'novacron_gossip_age_seconds{of="oldest"} 2.5',
    'novacron_gossip_datagrams_total{kind="sent"} 4', 'novacron_gossip_datagrams_total{kind="refused"} 3',
    'novacron_gossip_words_total{kind="known"} 6', 'novacron_gossip_words_total{kind="refused"} 7',
  ]) expect(text.split('\n')).toContain(line);
  heard = [];
  expect(await registry.metrics()).not.toContain('novacron_gossip_age_seconds{');
});
