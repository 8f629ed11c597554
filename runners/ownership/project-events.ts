/**
 * Projects in the ledger. Only the ledger's order can keep a quota against parallel requests. The
 * check only adds refusals, so the model is unchanged.
 */
import { hostRulesOf, specsOf, usageOf } from '../../contracts/api/project.ts';
import type { Amounts, ProjectEvent } from '../../contracts/api/project.ts';
import type { LedgerEvent } from '../../contracts/ownership.ts';
import { projectKey } from '../../contracts/vm-index/query.ts';
import type { Circumstances, Decision } from './decision.ts';
import { decided, refused, repeated, visibleEntry, wrongRole } from './decision.ts';
import { canonicalJson } from './signing.ts';
import type { LedgerView } from './state.ts';

const projectCountMax = 10_000;

const membersOf = (view: LedgerView, project: string) =>
  specsOf(project, view.lookup.select([projectKey(project)]));

export function decideProject(
  view: LedgerView, event: ProjectEvent, { proposer }: Circumstances,
): Decision {
  if (proposer.role !== 'operator') return wrongRole(undefined, proposer, event, 'an operator');
  const [name, entry] =
    event.kind === 'set-project' ? [event.project.name, event.project] : [event.name, null];
  const projects = view.allProjects();
  const old = projects.get(name) ?? null;
  if (canonicalJson(old) === canonicalJson(entry)) return repeated(view, undefined);
  if (old === null && projects.size >= projectCountMax) {
    return refused(undefined, 'ownership/refused', `${projectCountMax} projects exist`);
  }
  const [member] = entry === null ? membersOf(view, name) : [];
  return member === undefined ? decided(view, undefined, { project: { name, entry } })
    : refused(undefined, 'project/refused', `${name} still has the VM ${member.name}`);
}

/**
 * Returns the refusal of an otherwise accepted creation or edit that a project does not allow, or
 * null. Recoveries and arrivals from other sites are never refused: those VMs exist already.
 */
export function refusedByProject(
  view: LedgerView, { kind }: LedgerEvent, { change }: Decision,
): Decision | null {
  if (!['create', 'edit-spec'].includes(kind) || !change?.vm) return null;
  const { vm, spec } = change.vm.entry;
  if (spec.project === undefined) return null;
  const record = view.vm(vm);
  const old = visibleEntry(record)?.spec;
  const project = view.allProjects().get(spec.project);
  if (project === undefined) return old ? null : refused(record, 'project/unknown', spec.project);
  const refuse = (why: string): Decision =>
    refused(record, 'project/refused', `${vm} in ${project.name}: ${why}`);
  const foreign = spec.nics.find(({ segment }) => !project.segments.includes(segment)
    && !old?.nics.some((nic) => nic.segment === segment));
  if (foreign !== undefined) return refuse(`the segment ${foreign.segment} is not allowed`);
  const missing = hostRulesOf(project).find((rule) => !spec.placement?.rules?.includes(rule));
  if (missing !== undefined && !old) return refuse(`its spec needs the rule "${missing}"`);
  // A failed conversion is taken back. The host refuses that once the files are encrypted.
  const undoesConversion = visibleEntry(record)?.specVersions?.at(-1)?.changes
    .some(({ field }) => field === 'encrypted');
  const mayBePlain = old !== undefined && (!old.encrypted || undoesConversion);
  if (project.encrypted === true && !spec.encrypted && !mayBePlain) {
    return refuse('its spec needs "encrypted: true"');
  }
  const members = membersOf(view, project.name);
  const before = usageOf(members);
  const after = usageOf([...members.filter(({ name }) => name !== vm), spec]);
  const over = (Object.keys(after) as (keyof Amounts)[])
    .find((key) => after[key] > Math.max(before[key], project.quota[key] ?? Infinity));
  return over === undefined ? null
    : refuse(`${over} would be ${after[over]}, above the quota of ${project.quota[over]}`);
}
