/** Import and export as methods of `vms`. Their parsers load only when they are used. */
import type { ClientContext } from '../context.ts';
import type { VmResult, Vms } from '../vms.ts';
import type { ExportedVm, ExportVmOptions } from './exports.ts';
import type { ImportPlan, ImportVmOptions, PlanImportOptions } from './imports.ts';

export interface VmTransfers {
  /** Translates a libvirt, Proxmox, OVF or OVA file. It needs neither a cluster nor the disks. */
  planImport(file: string, options?: PlanImportOptions): Promise<ImportPlan>;
  /** Creates a VM from such a file, on the host on this machine. */
  import(file: string, options?: ImportVmOptions): Promise<VmResult & ImportPlan>;
  /** Writes a stopped VM into a new folder. Its host must be on this machine. */
  export(vm: string, folder: string, options?: ExportVmOptions): Promise<ExportedVm>;
}

export const withTransfers = <T extends Vms>(context: ClientContext, vms: T): T & VmTransfers => ({
  ...vms,
  planImport: async (file, options = {}) =>
    (await import('./imports.ts')).planImport(file, options),
  import: async (file, options = {}) =>
    (await import('./imports.ts')).importVm(context, vms, file, options),
  export: async (vm, folder, options = {}) =>
    (await import('./exports.ts')).exportVm(context, vm, folder, options),
});
