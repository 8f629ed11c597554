/** The argument that is a plan file, or else names VMs. */
import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import { stringify } from 'yaml';
import type { Definition } from '../../../client/definition.ts';
import { listOf } from '../../../client/parse.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { isVmName } from '../../../contracts/identity.ts';
import type { RecoveryPlan } from '../../../contracts/recovery/plan.ts';
import type { Context } from '../../context.ts';
import { flagName } from '../../offer.ts';

const flag = { help: 'VMs (comma-separated), or a plan file (docs/reference/recovery-plan.md)' };

/** Gives a command the flags of the operation that makes its plan. */
export function takingVms<One extends Definition>(definition: One, planner: Definition): One {
  const { vms: _, ...flags } = planner.fields;
  const { fields } = definition;
  return { ...definition, fields: { ...flags, ...fields, plan: { ...fields['plan'], flag } } };
}

/** A file wins over a VM of its name. `vmFlags` are refused with a file. */
export function readPlanArgument(
  { world }: Context, text: string, vmFlags: object,
): { readonly file: string } | { readonly vms: string[] } {
  const [file, vms] = [resolve(world.workingDirectory, text), listOf(text).filter(Boolean)];
  // A long list of VMs is too long for the name of a file, which `stat` would refuse.
  const isFile = (): boolean =>
    text.length < 256 && statSync(file, { throwIfNoEntry: false })?.isDirectory() === false;
  if (vms.every(isVmName) && !isFile()) return { vms };
  const [key] = Object.entries(vmFlags).find(([, value]) => value !== undefined) ?? [];
  if (key === undefined) return { file };
  throw new CodedError('input/invalid', `${flagName(key)} does not go with a plan file (${file})`);
}

export const planLines = (plans: readonly RecoveryPlan[]): string[] => plans
  .map(({ name, repository, vms }) => stringify(
    { name, repository, vms: vms.map((vm) => ({ name: vm.name, checks: vm.checks })) }))
  .join('--- # Move the next plan to a file of its own.\n').trimEnd().split('\n');
