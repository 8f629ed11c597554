/** Every workflow of the control worker; the bundle is made from this file. */
export { createVm } from './vm/create-vm.ts';
export { deleteVm } from './vm/delete-vm.ts';
export { evacuateHost } from './evacuation/evacuate-host.ts';
export { failbackSite } from './failover/failback-site.ts';
export { failoverHost } from './failover/failover-host.ts';
export { failoverSite } from './failover/failover-site.ts';
export { failoverVm } from './failover/failover-vm.ts';
export { finishMigration } from './migration/finish-migration.ts';
export { hearHosts } from './evacuation/gossip-view.ts';
export { migrateVm } from './migration/migrate-vm.ts';
export { planMove } from './migration/plan-migration.ts';
export { reprotectVm } from './failover/reprotect-vm.ts';
export { resolveVm } from './vm/resolve-vm.ts';
export { startVm } from './vm/start-vm.ts';
export { stopVm } from './vm/stop-vm.ts';
export { sweepMigrations } from './migration/sweep-migrations.ts';
