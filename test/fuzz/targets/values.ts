/** The small languages of options, names and keys. */
import assert from 'node:assert/strict';
import { textParsers, type Targets } from '../target.ts';

const nowMs = Date.UTC(2027, 5);

export const valueTargets: Targets = {
  'quantities': async () => {
    const { parseBytes, parseDurationMs, rateWarning } = await import('../../../contracts/units.ts');
    return { refusal: RangeError, ...textParsers({
      size: [parseBytes, '1.5 GiB', '200MB'],
      rate: [(text) => [rateWarning(text)], '100Mb/s', 'none', '12'],
      time: [(text) => parseDurationMs(text, 'ms'), '1h 30min', '500'],
    }) };
  },
  'options': async () => {
    const { inLocalZone, parseTimeMs, readEndpoint, readUsd } = await import('../../../client/parse.ts');
    const { bareMinutesAdvice, readRetention } = await import('../../../client/recovery/retention-text.ts');
    const { readStoreSettings } = await import('../../../client/recovery/store-settings.ts');
    const { readRepositoryUrl, readStoreEndpoint } = await import('../../../client/recovery/repository-options.ts');
    const { optionRules, valueWarnings } = await import('../../../client/input/value-warnings.ts');
    return textParsers({
      time: [(text) => parseTimeMs(inLocalZone(text), nowMs), '2h ago', '2027-01-05 14:30', '2027-01-05T14:30+01:00'],
      endpoint: [(text) => readEndpoint({ text, option: 'at' }), '[::1]:7420', 'h1:1'],
      usd: [(text) => readUsd(text, 'cost'), '$0.50'],
      retention: [(text) => [bareMinutesAdvice(text), readRetention(text, 'tiers')], 'all:1h,1m:1d,daily:30,7d:6mo'],
      windows: [(bandwidth) => readStoreSettings('s3:', { bandwidth }, undefined, nowMs), '08:00-18:00=20Mbit,none'],
      repository: [readRepositoryUrl, 's3://bucket/a/', '/srv/a'],
      store: [(text) => readStoreEndpoint(text, 'endpoint'), 'https://example.net:9000/a/'],
      warnings: [(text) => valueWarnings(
        Object.fromEntries([text, ...optionRules.keys()].map((key) => [key, text])), optionRules), '10', '2GB'],
    });
  },
  'names-and-rules': async () => {
    const identity = await import('../../../contracts/identity.ts');
    const { parseOwner } = await import('../../../runners/control/dns/owner-record.ts');
    const { networkOf, TrustedProxies } = await import('../../../runners/api/limits/caller-address.ts');
    const proxies = new TrustedProxies(['192.0.2.0/24']);
    return textParsers({
      firewall: [(await import('../../../contracts/firewall/rules.ts')).parseRule,
        'tcp 80,5000-5010 from 192.0.2.0/24', 'all from label a=b', 'icmp from ::ffff:192.0.2.1', 'udp from project a'],
      placement: [(await import('../../../contracts/placement/rules.ts')).parseRule, 'prefer on rack!=a,b'],
      identity: [identity.parseIdentityUri, 'novacron://host/h1'],
      migration: [identity.parseMigrationId, 'migrate/db/r1'],
      siteVm: [identity.parseSiteVm, 'west/db'],
      dnsOwner: [(text) => parseOwner([text]), 'novacron vm=db project=a cluster=c1 serial=7'],
      forwarded: [(text) => networkOf(proxies.addressOf(
        { socket: { remoteAddress: '192.0.2.1' }, headers: { 'x-forwarded-for': text } } as never)),
      '[2001:db8::7]:501, 192.0.2.7:1'],
    });
  },
  'keys-and-tokens': async () => {
    const { parseTsigKey } = await import('../../../client/dns/tsig-key.ts');
    const { joinTokenPrefix, parseJoinToken } = await import('../../../lib/pki/join-token.ts');
    return textParsers({
      tsig: [(text) => parseTsigKey(text, 'input'), 'hmac-sha256:k:YQ==',
        '/* a */ key "k" {\n algorithm hmac-sha256; // b\n secret "YQ=="; };'],
      ssh: [(await import('../../../contracts/guest/new-vm.ts')).userDataOfKeys, '# a\nssh-ed25519 AAAAC3 ann\n'],
      join: [(text) => parseJoinToken(joinTokenPrefix + Buffer.from(text).toString('base64url')), JSON.stringify(
        { address: 'h1', port: 1, fingerprint: 'a'.repeat(64), host: 'h2', id: 'a'.repeat(16), secret: 'a'.repeat(43) })],
    });
  },
  'trace-csv': async () => {
    const { parseTrace } = await import('../../../lib/forecast/trace.ts');
    return {
      seeds: ['time,rate\n0,1.5\n2,NaN\n4,1e2\n', '# a\r\n"0";"1,5"\r\n3\t2 # b\r\n'],
      parse: (input) => parseTrace(String(input)), refusal: RangeError,
    };
  },
  'web-forms': async () => {
    const { readCount, readers, readLabels, readSize } = await import('../../../web/form-text.ts');
    const { matcher } = await import('../../../web/format.ts');
    return { refusal: [Error, RangeError], ...textParsers({
      labels: [readLabels, 'tier=db, team=a=b'],
      count: [readCount, '12'],
      size: [readSize, '1.5 GiB'],
      field: [(text) => Object.values(readers).map((read) => read(text)), 'a, b c', '1.5'],
      filter: [(text) => matcher(text, String)('db host=h1'), 'DB host=h1'],
      row: [matcher('db host=h1', String), 'db host=h1'],
    }) };
  },
  'short-texts': async () => {
    const { readDnsServer } = await import('../../../client/dns/zones.ts');
    const { addressOfSlot, addressRangeField } = await import('../../../contracts/pools/addresses.ts');
    const { decimalField, scaled } = await import('../../../contracts/chargeback/money.ts');
    const { readClusterKeys } = await import('../../../infra/cluster/backup/cluster-key.ts');
    const { epochInAnswer } = await import('../../../runners/gates/volume-gate.ts');
    const { csvLine } = await import('../../../lib/csv.ts');
    return textParsers({
      dnsServer: [(text) => readDnsServer(text, 'server'), '[2001:db8::53]:53', 'ns1.example.net'],
      pool: [(text) => addressRangeField.safeParse(text).success && addressOfSlot(text, 2),
        '192.0.2.10-192.0.2.29/24', '2001:db8::1-2001:db8::9/64'],
      price: [(text) => decimalField.safeParse(text).success && scaled(text, 6), '0.004'],
      point: [(await import('../../../contracts/recovery/restore.ts')).parsePointText, 'main/12'],
      // A wrapped key would run the program, or ask the server, that it names.
      clusterKey: [(text) => !text.includes('{') && readClusterKeys('input', text), '0a1B '.repeat(16)],
      volumeGate: [(text) => assert(Number.isInteger(epochInAnswer(text, 'gate')), 'an answer without an epoch is accepted'), 'ok 7'],
      statement: [(await import('../../../runners/group/pbft/evidence.ts')).questionOf, 'commit 1 2 a', 'view-change 1 a'],
      cell: [(text) => csvLine([text]), '=1+"a"', '1,5e3', 'Jan 5'],
    });
  },
};
