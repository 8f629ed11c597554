/**
 * `npm run bench -- …`: measures the product beside QEMU's own migration, in the lab, on guests
 * whose memory is verified; the engine's parts alone; and groups beside etcd. Reads the command
 * line; what a series is and what it prints is each command's own matter.
 */
import { Command } from 'commander';
import { runCommandLine } from '../command-line.ts';
import { addCloudCommand } from './cloud/command.ts';
import { addCloudTypesCommand } from './cloud/type-choice.ts';
import { addChoiceCommand } from './compression/choice-command.ts';
import { addCodecCommand } from './compression/codec-command.ts';
import { addDiskCommand } from './disk/command.ts';
import { addEncryptionCommand } from './disk/encryption-command.ts';
import { addApiCommand } from './api/command.ts';
import { addReadsCommand } from './api/reads-command.ts';
import { addEdgeCommand } from './edge/command.ts';
import { addEngineCommand } from './engine/command.ts';
import { addFirewallCommand } from './firewall/command.ts';
import { addForecastCommand } from './forecast/command.ts';
import { addGateCommand } from './gate/command.ts';
import { addGroupCommand } from './group/command.ts';
import { addGuestCommand } from './guest/command.ts';
import { addHealthCommand } from './health/command.ts';
import { addLibvirtBackupCommand } from './libvirt/command.ts';
import { addLinkCommand } from './link/command.ts';
import { addMigrateCommand } from './migrate-command.ts';
import { addPlacementCommand } from './placement/command.ts';
import { addPoolCommand } from './pool/command.ts';
import { addRdmaCommand } from './link/rdma-command.ts';
import { addReplicationCommand } from './replication/command.ts';
import { addRepositoryCommand } from './repository/command.ts';
import { addReturnCommand } from './return-command.ts';
import { addApplyCommand } from './scale/apply-command.ts';
import { addScaleCommand } from './scale/command.ts';
import { addSitesCommand } from './sites-command.ts';
import { addSizeCommand } from './size/command.ts';
import { addUpgradeCommand } from './upgrade-command.ts';
import { addWaveCommand } from './wave/command.ts';
import { addEvacuateCommand } from './wave/evacuation-command.ts';

const program = new Command('bench')
  .description('Measures moves in a lab of network namespaces on this machine (needs root).');
addMigrateCommand(program);
addGuestCommand(program);
addDiskCommand(program);
addEncryptionCommand(program);
addSizeCommand(program);
addReturnCommand(program);
addReplicationCommand(program);
addLibvirtBackupCommand(program);
addRepositoryCommand(program);
addCloudCommand(program);
addCloudTypesCommand(program);
addWaveCommand(program);
addEvacuateCommand(program);
addUpgradeCommand(program);
addLinkCommand(program);
addRdmaCommand(program);
addEngineCommand(program);
addCodecCommand(program);
addChoiceCommand(program);
addPlacementCommand(program);
addPoolCommand(program);
addEdgeCommand(program);
addApiCommand(program);
addReadsCommand(program);
addScaleCommand(program);
addApplyCommand(program);
addForecastCommand(program);
addGateCommand(program);
addFirewallCommand(program);
addHealthCommand(program);
addGroupCommand(program);
addSitesCommand(program);

await runCommandLine(program, { msg: 'failed' });
