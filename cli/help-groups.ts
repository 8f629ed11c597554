/** The headings of `novacron --help`, by task. */
import type { Command } from 'commander';

const groups = {
  'Set up:': 'init join join-token services upgrade doctor demo completion schema',
  'Run VMs:': 'vm image template catalogue pool function schedule',
  'Move VMs:': 'migrate migration evacuation place rebalance cloud',
  'Keep the cluster in files:': 'export diff apply drift',
  'Back up and restore:': 'repository retention protect unprotect backup points restore files',
  'Recover from a failure:': 'incident experiment drill recover handover failover site dns',
  'See what is happening:': 'status why owner task events email report price budget model',
  'Maintain the cluster:': 'host edge control cluster group rollout flag temporal serverless',
  'Control access:': 'login logout token session proposal project firewall cert audit',
};

export function groupCommands(program: Command): Command {
  for (const [heading, names] of Object.entries(groups)) {
    for (const command of program.commands) {
      if (names.split(' ').includes(command.name())) command.helpGroup(heading);
    }
  }
  return program.commandsGroup('Set up:').helpCommand(true);
}
