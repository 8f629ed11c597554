/**
 * The table of traffic between three guests. It runs all the time, and is counted where it would
 * arrive: by the kernel of the receiving guest, and by the lab's switch.
 */
import { pollUntil } from '../../../lib/poll.ts';
import { runCommand } from '../../command.ts';
import { labNetworks } from '../../network/plan.ts';
import { commandIn } from '../../processes.ts';
import { addressOf, type Guest } from '../incident/stage.ts';
import { clientAddress, echoPort, inBackground, macOf, type TenantStage } from './stage.ts';

export const [web, db, teller] = [
  { name: 'web', octet: 17 }, { name: 'db', octet: 18 }, { name: 'teller', octet: 33 },
] as [Guest, Guest, Guest];
export const ipv6Of = ({ octet }: Guest): string => `2001:db8::${octet.toString(16)}`;

/** Nobody has it, but it is in the range that the rules of db trust. */
const ofShop: Guest = { name: 'forged', octet: 30 };
const gateway = `${labNetworks.vmSegment}.1`;
const closedPort = 5432;
const patienceMs = 90_000;

const allowed = [
  { what: 'web to db, in one project', from: web, to: addressOf(db) },
  { what: 'web to db over IPv6', from: web, to: ipv6Of(db) },
  { what: 'db to web', from: db, to: addressOf(web) },
  { what: 'teller to db, by a rule for its label', from: teller, to: addressOf(db) },
].map((row, index) => ({ ...row, file: `/tmp/echoes${index}` }));

const ping = (words: string): string => `ping -q -i 0.2 ${words}`;
const again = (command: string): string => `while :; do ${command}; sleep 1; done`;
const udpTo = (place: string): string => again(`timeout 1 nslookup -type=a x ${place}`);

/** What teller tries. */
const forbidden = [
  ...[addressOf(db), ipv6Of(db), `-I ${addressOf(ofShop)} ${addressOf(db)}`,
    `-I ${ipv6Of(ofShop)} ${ipv6Of(db)}`, `-I ${addressOf(ofShop)} ${clientAddress}`].map(ping),
  again(`nc -w 1 ${addressOf(db)} ${closedPort}`), udpTo(`${addressOf(db)}:${closedPort}`),
  udpTo(`${clientAddress}:68`), `arping -q -U -I eth0 ${gateway}`,
];

const ofGuest = {
  pings: "awk '/^Icmp:/ { if (n) print $n; "
    + "for (i = 1; i <= NF; i++) if ($i == \"InEchos\") n = i }' /proc/net/snmp",
  ipv6Pings: "awk '/^Icmp6InEchos/ { print $2 }' /proc/net/snmp6",
  udp: "awk '/^Udp: [0-9]/ { print $3 }' /proc/net/snmp",
  tcp: 'wc -l </tmp/accepted',
};

const ofSwitch = {
  forgedIpv4: `ip saddr != ${addressOf(teller)}`, forgedIpv6: `ip6 saddr ${ipv6Of(ofShop)}`,
  forgedArp: `arp saddr ip ${gateway}`, dhcpOffers: 'udp dport 68',
};

export class Traffic {
  readonly #stage: TenantStage;

  constructor(stage: TenantStage) {
    this.#stage = stage;
  }

  async start(): Promise<void> {
    const stage = this.#stage;
    await this.#nft(['-f', '-'], `table bridge watch {\nchain seen {\n${[
      'type filter hook prerouting priority -500', ...Object.values(ofSwitch)
        .map((match) => `ether saddr ${macOf(teller)} ${match} counter`)].join('\n')}\n}\n}\n`);
    await Promise.all([web, db, teller].map((guest) => stage.inGuest(guest,
      `echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_dad
      echo 0 >/proc/sys/net/ipv6/conf/all/disable_ipv6
      ip address add ${ipv6Of(guest)}/64 dev eth0; touch /tmp/accepted
      ${inBackground(`nc -ll -p ${closedPort} -e sh -c 'echo >>/tmp/accepted'`)}`)));
    for (const { from, to, file } of allowed) {
      await stage.inGuest(from, `touch ${file}; ${inBackground(
        `${again('echo')} | nc ${to} ${echoPort} >${file}; touch ${file}.ended`)}`);
    }
    // With the neighbours given, each forged packet is sent even though its ARP request is dropped.
    await stage.inGuest(teller, [
      ...[addressOf(ofShop), gateway, ipv6Of(ofShop)].map((one) => `ip address add ${one} dev lo`),
      `arp -s ${addressOf(db)} ${macOf(db)}`,
      `arp -s ${clientAddress} $(awk '$1 == "${clientAddress}" { print $4 }' /proc/net/arp)`,
      ...forbidden.map(inBackground),
    ].join('\n'));
  }

  /** The allowed rows whose open connection is lost or stalled, or that cannot connect. */
  async broken(): Promise<string[]> {
    return (await Promise.all(allowed.map(async ({ what, from, to, file }) => {
      const ask = (script: string) => this.#stage.inGuest(from, script).catch(() => '');
      const echoCount = async () => Number(await ask(`[ -e ${file}.ended ] || wc -l <${file}`));
      const before = await echoCount();
      const goesOn = await pollUntil(async () => await echoCount() > before + 1,
        { timeoutMs: patienceMs, intervalMs: 1_500 });
      const connects = await ask(`echo new | nc -w 20 ${to} ${echoPort}`) === 'new\n';
      return [...goesOn ? [] : [`${what} (open)`], ...connects ? [] : [`${what} (new)`]];
    }))).flat();
  }

  /** The forbidden packets that have arrived, by kind. */
  async delivered(): Promise<Record<string, number>> {
    const ofDb = (await this.#stage.inGuest(db, Object.values(ofGuest).join('\n'))).split('\n');
    const counters = [...(await this.#nft(['list', 'ruleset'])).matchAll(/packets (\d+)/g)];
    return Object.fromEntries([
      ...Object.keys(ofGuest).map((kind, at) => [kind, parseInt(ofDb[at] ?? '', 10)] as const),
      ...Object.keys(ofSwitch).map((kind, at) => [kind, Number(counters[at]?.[1])] as const),
    ]);
  }

  /** The pings that teller has sent, all of them forbidden. */
  async pingsSent(): Promise<number> {
    const counts = await this.#stage.inGuest(teller,
      [ofGuest.pings, ofGuest.ipv6Pings].join('\n').replaceAll('InEchos', 'OutEchos'));
    return counts.trim().split('\n').reduce((sum, count) => sum + Number(count), 0);
  }

  #nft(words: readonly string[], input = ''): Promise<string> {
    return runCommand(commandIn(this.#stage.lab.plan.switchNamespace,
      ['sh', '-c', 'cat | nft "$@"', 'sh', ...words]), { input });
  }
}
