/**
 * A site that lies, as a process in the place of runners/site: the members' keys and connections
 * are real, what it says comes from lab/sim/liars. It answers no clients.
 */
import { Command } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import type { SiteName } from '../../contracts/identity.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import { loadConfig, siteConfig } from '../../runners/config.ts';
import { GroupLinks } from '../../runners/group/group-links.ts';
import { founderCountOf } from '../../runners/group/pbft/certificates.ts';
import { PbftMember } from '../../runners/group/pbft/engine.ts';
import { defaultPbftSettings, pbftLimits } from '../../runners/group/pbft/limits.ts';
import { encodeMessage, messageReader } from '../../runners/group/pbft/message-schema.ts';
import type { PbftCommand } from '../../runners/group/pbft/state.ts';
import { SiteTable } from '../../runners/group/sites/site-ownership.ts';
import { signaturesOf } from '../../runners/site/keys.ts';
import { createLogger } from '../../runners/telemetry.ts';
import { runCommandLine } from '../command-line.ts';
import { Liar, liarFaults, Plot, strategyNamed } from '../sim/liars/liar.ts';
import { Random } from '../sim/random.ts';

const tickEveryMs = 100;

interface Flags {
  readonly config: string;
  readonly lie: string;
  readonly seed: string;
}

async function lie({ config: path, lie: name, seed }: Flags): Promise<void> {
  const strategy = strategyNamed(name);
  if (strategy === undefined) {
    throw new CodedError('input/invalid', `--lie ${name}: write ${liarFaults.join(', ')}`);
  }
  const { sites } = loadConfig({ path, schema: siteConfig });
  const logger = createLogger({ process: 'lying-site', name: sites.self });
  const names = sites.members.map((member) => member.name as SiteName);
  const self = names.indexOf(sites.self as SiteName);
  const settings = {
    ...defaultPbftSettings, memberCount: names.length, founderCount: founderCountOf(names.length),
  };
  const signatures = signaturesOf(sites);
  const random = new Random(Number(seed));
  const liar = new Liar({
    self, settings, signatures, random,
    plot: new Plot({
      random, only: [strategy], honest: [...names.keys()].filter((member) => member !== self),
    }),
    makeHonest: () => new PbftMember({
      self, settings, signatures, entries: [],
      replicated: new SiteTable({ sites: names, signatures }),
    }),
  });
  const read = messageReader(settings);
  const links = await GroupLinks.open({
    peers: sites.members.map((member, id) => ({ ...member, id })).filter(({ id }) => id !== self),
    listen: sites.listen, role: 'site', tls: sites.tls, logger,
    revoked: openRevocationList({ path: sites.revokedPath, caPath: sites.tls.caPath }),
    frameBytesMax: pbftLimits.frameBytesMax,
    onFrame: (frame) => {
      const message = read(frame);
      if (message.kind === 'outcome' || message.kind === 'lapse') return;
      obey(liar.receive(message, performance.now()));
    },
  });
  const obey = (commands: readonly PbftCommand[]): void => {
    for (const command of commands) {
      if (command.kind === 'send') links.send(command.to, encodeMessage(command.message));
    }
  };
  setInterval(() => obey(liar.tick(performance.now())), tickEveryMs);
  logger.info({ strategy: name }, 'this machine speaks for the site');
}

const program = new Command('lying-site')
  .description('A site of a group that lies, for tests.')
  .requiredOption('--config <file>', 'that of the site whose place it takes')
  .requiredOption('--lie <name>', `one of ${liarFaults.join(', ')}`)
  .option('--seed <n>', 'of its choices', '1')
  .action((flags: Flags) => lie(flags));

await runCommandLine(program, { kind: 'failed' });
