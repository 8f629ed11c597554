/** Prometheus metrics of a host runner's gossip. */
import { Counter, Gauge } from 'prom-client';
import type { Registry } from 'prom-client';
import type { GossipedHost } from '../../../contracts/host-capacity.ts';
import { quantile } from '../../../lib/quantile.ts';

export interface GossipStats {
  readonly heard: () => readonly GossipedHost[];
  /** Datagram counts by outcome; their owners increment them. */
  readonly datagrams: Readonly<Record<'sent' | 'heard' | 'refused', number>>;
  readonly words: Readonly<Record<'news' | 'known' | 'refused', number>>;
}

/** Registers the metrics. */
export function registerGossipMetrics(
  registry: Registry, { heard, datagrams, words }: GossipStats,
): void {
  const registers = [registry];
  new Gauge({
    name: 'novacron_gossip_hosts', registers, labelNames: ['state'],
    help: 'Other hosts that take part in the gossip, by whether they are up',
    collect() {
      const hosts = heard();
      const up = hosts.filter(({ isUp }) => isUp).length;
      this.set({ state: 'up' }, up);
      this.set({ state: 'down' }, hosts.length - up);
    },
  });
  new Gauge({
    name: 'novacron_gossip_age_seconds', registers, labelNames: ['of'],
    help: 'Age of the capacity reports received from the hosts that are up',
    collect() {
      const ages = heard().flatMap(({ isUp, room }) => (isUp && room !== null ? [room.ageMs] : []));
      this.reset();
      if (ages.length === 0) return;
      this.set({ of: 'median' }, quantile(ages, 0.5, 'upper') / 1_000);
      this.set({ of: 'oldest' }, quantile(ages, 1) / 1_000);
    },
  });
  const count = (name: string, help: string, counts: Readonly<Record<string, number>>): void => {
    new Counter({
      name, help, registers, labelNames: ['kind'],
      collect() {
        this.reset();
        for (const [kind, value] of Object.entries(counts)) this.inc({ kind }, value);
      },
    });
  };
  count('novacron_gossip_datagrams_total',
    'Datagrams; refused: too many, too old, or not signed by a host that the ledger knows',
    datagrams);
  count('novacron_gossip_words_total',
    'Capacity reports received; refused: not signed by the host that they describe', words);
}
