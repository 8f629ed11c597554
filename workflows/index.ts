/** Every workflow of the control worker; the bundle is made from this file. */
export { createVm } from './vm/create-vm.ts';
export { deleteVm } from './vm/delete-vm.ts';
export { drillOnHost } from './restore/drill-on-host.ts';
export { evacuateHost } from './evacuation/evacuate-host.ts';
export { failbackSite } from './failover/failback-site.ts';
export { failoverHost } from './failover/failover-host.ts';
export { failoverSite } from './failover/failover-site.ts';
export { failoverVm } from './failover/failover-vm.ts';
export { finishMigration } from './migration/finish-migration.ts';
export {
  deleteFunction, deployFunction, invokeFunction, listFunctions,
} from './functions/function-workflows.ts';
export { promoteModel, readHostHistory } from './forecast/history-workflows.ts';
export { hearHosts } from './evacuation/gossip-view.ts';
export { maintainRepository } from './replication/maintain-repository.ts';
export { maintainHost } from './rollout/maintain-host.ts';
export { drillInCloud } from './cloud/drill-in-cloud.ts';
export { keepStandby } from './cloud/standby.ts';
export { manageCloud, verifyCloud } from './cloud/manage-cloud.ts';
export { migrateVm } from './migration/migrate-vm.ts';
export { placeVm } from './placement/place-vm.ts';
export { rebalanceVms } from './placement/rebalance-vms.ts';
export { planMove } from './migration/plan-migration.ts';
export { backupVm, protectVm, unprotectVm } from './protection/protect-vm.ts';
export { groupPoints } from './protection/group-points.ts';
export { handOverVms } from './recovery/handover.ts';
export { recoverVms } from './recovery/recover-vms.ts';
export { replicationStatus } from './protection/replication-status.ts';
export { probeHost } from './rollout/probe-host.ts';
export { reprotectVm } from './failover/reprotect-vm.ts';
export { editVm, readVmLogs, rebootVm } from './vm/edit-vm.ts';
export { resolveVm } from './vm/resolve-vm.ts';
export { rollOut } from './rollout/roll-out.ts';
export { connectVm, restoreVm } from './restore/restore-vm.ts';
export { runDrill } from './restore/run-drill.ts';
export { startVm } from './vm/start-vm.ts';
export { stopVm } from './vm/stop-vm.ts';
export { sweepMigrations } from './migration/sweep-migrations.ts';
