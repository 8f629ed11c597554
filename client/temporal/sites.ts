/** The workflows between sites. */
import { reprotectionId, siteFailbackId } from '../../contracts/identity.ts';
import { failbackSiteType } from '../../contracts/sites/failback.ts';
import type { FailbackOutcome, FailbackSiteInput } from '../../contracts/sites/failback.ts';
import { reprotectVmType } from '../../contracts/sites/reprotection.ts';
import type { ReprotectionOutcome, ReprotectVmInput } from '../../contracts/sites/reprotection.ts';
import type { Workflow } from './workflow.ts';

/** After its end, a new run continues with the remaining VMs. */
export const failbackWorkflow: Workflow<FailbackSiteInput, FailbackOutcome> = {
  type: failbackSiteType, id: ({ site }) => siteFailbackId(site), repeat: 'join',
  summary: ({ site }) => `failback to site ${site}`,
};

export const reprotectionWorkflow: Workflow<ReprotectVmInput, ReprotectionOutcome> = {
  type: reprotectVmType, id: ({ vm }) => reprotectionId(vm), repeat: 'replace',
  summary: ({ vm }) => `recovery sites of ${vm}`,
};
