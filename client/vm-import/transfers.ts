/** Import and export as methods of `vms`. Their parsers load only when they are used. */
import type { ClientContext } from '../context.ts';
import type { VmResult } from '../lifecycle.ts';
import type { Vms } from '../methods/vms.ts';
import type { ExportedVm, ExportVmOptions } from './exports.ts';
import type { ImportPlan, ImportVmOptions, PlanImportOptions } from './imports.ts';
import type { ImportDomainOptions } from './takeover.ts';

export interface VmTransfers {
  /** Translates a libvirt, Proxmox, OVF or OVA file. It needs neither a cluster nor the disks. */
  planImport(file: string, options?: PlanImportOptions): Promise<ImportPlan>;
  /** Creates a VM from such a file, on the host on this machine. */
  import(file: string, options?: ImportVmOptions): Promise<VmResult & ImportPlan>;
  /** Like `planImport`, for a domain of this machine's libvirt. */
  planDomainImport(domain: string, options?: PlanImportOptions): Promise<ImportPlan>;
  /** Copies a domain's disks while it runs, shuts it down, and boots it as a VM. */
  importDomain(domain: string, options?: ImportDomainOptions): Promise<VmResult & ImportPlan>;
  /** Writes a stopped VM into a new folder. Its host must be on this machine. */
  export(vm: string, folder: string, options?: ExportVmOptions): Promise<ExportedVm>;
}

export const withTransfers = <T extends Vms>(context: ClientContext, vms: T): T & VmTransfers => ({
  ...vms,
  planImport: async (file, options = {}) =>
    (await import('./imports.ts')).planImport(file, options),
  import: async (file, options = {}) =>
    (await import('./imports.ts')).importVm(context, vms, file, options),
  planDomainImport: async (domain, options = {}) =>
    (await import('./takeover.ts')).planDomainImport(domain, options),
  importDomain: async (domain, options = {}) =>
    (await import('./takeover.ts')).importDomain(context, vms, domain, options),
  export: async (vm, folder, options = {}) =>
    (await import('./exports.ts')).exportVm(context, vm, folder, options),
});
