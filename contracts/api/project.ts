/** Projects: groups of VMs with their own members and limits. The ledger stores them. */
import { z } from 'zod';
import { nameField, segmentField, textField } from '../input/fields.ts';
import type { VmSpec } from '../runner.ts';
import { projectName } from './access.ts';

const amount = z.int().min(0);
export const amounts = z.strictObject(
  { vmCount: amount, vcpuCount: amount, memoryBytes: amount, diskBytes: amount });
export type Amounts = z.infer<typeof amounts>;

export const templateName = nameField(40, 'debian-small');

export const projectEntry = z.strictObject({
  name: projectName,
  quota: amounts.partial().default({}).describe('Stopped VMs count too; absent means no limit'),
  hosts: textField(/^[a-z][a-z0-9.-]{0,56}=[\w.:-]{1,63}(,[\w.:-]{1,63}){0,31}$/,
    'a host label with its values, e.g. pool=shop').optional().describe('Absent means any host'),
  segments: z.array(segmentField).max(100).default([]),
  templates: z.array(templateName).max(1_000).default([]),
  encrypted: z.boolean().optional()
    .describe('Whether its new VMs must be encrypted; if absent, that stays as it is'),
});
export type ProjectEntry = z.infer<typeof projectEntry>;

export type ProjectEvent =
  | { readonly kind: 'set-project'; readonly project: ProjectEntry }
  | { readonly kind: 'remove-project'; readonly name: string };

/** The placement rule that keeps a project's VMs on its hosts. */
export const hostRulesOf = ({ hosts }: ProjectEntry): string[] => (hosts ? [`on ${hosts}`] : []);

/** A refusal about a project's VM reaches its members, so it names no VM outside the project. */
export const mayName = (project: string | undefined, ofOther: string | undefined): boolean =>
  project === undefined || project === ofOther;
export const unnamedVm = 'a VM outside the project';

export const specsOf = (
  project: string, entries: readonly { readonly phase: string; readonly spec: VmSpec }[],
): VmSpec[] => entries
  .flatMap(({ phase, spec }) => (phase !== 'absent' && spec.project === project ? spec : []));

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);

export const usageOf = (specs: readonly VmSpec[]): Amounts => ({
  vmCount: specs.length, vcpuCount: sum(specs.map(({ vcpuCount }) => vcpuCount)),
  memoryBytes: sum(specs.map(({ memoryBytes }) => memoryBytes)),
  diskBytes: sum(specs.flatMap(({ disks }) => disks.map(({ sizeBytes }) => sizeBytes))),
});
