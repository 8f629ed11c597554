/** Projects, and the templates from which their members create VMs without naming a host path. */
import { z } from 'zod';
import { changeNetwork, readNetwork, removeNetwork } from '../../../client/firewall/settings.ts';
import { proposeOne } from '../../../client/ledger/propose-one.ts';
import {
  createProject, deleteProject, deleteTemplate, listProjects, listTemplates, setProject,
  setTemplate,
} from '../../../client/operations/projects.ts';
import { createVm } from '../../../client/operations/vms.ts';
import { noteTemplateChange, refuseIfPoolUses } from '../../../client/pools/records.ts';
import { specsOf, templateName, usageOf } from '../../../contracts/api/project.ts';
import type { ProjectEntry } from '../../../contracts/api/project.ts';
import { hostName, optional, text, vmName } from '../../../contracts/api/requests.ts';
import * as results from '../../../contracts/api/results/index.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { rethrowOutdatedLedger } from '../../../contracts/outdated-ledger.ts';
import { projectKey } from '../../../contracts/vm-index/query.ts';
import { readTemplate, specInProject } from '../../../lib/templates/template.ts';
import { detachProposals } from '../assistants/records.ts';
import { forgetBudget } from '../chargeback/price-records.ts';
import { serve, type Handler } from '../defined.ts';
import { refuseReservedName } from '../member-limits.ts';
import { longRow, type Call } from '../operation.ts';

const projectsOf = async ({ backend }: Pick<Call, 'backend'>): Promise<readonly ProjectEntry[]> =>
  (await backend.keeping()).listProjects();

export async function findProject(call: Call, name: string): Promise<ProjectEntry> {
  const project = (await projectsOf(call)).find((one) => one.name === name);
  if (project === undefined) throw new CodedError('project/unknown', name);
  return project;
}

const projectState = async (call: Call, { project }: { readonly project: string }) =>
  (await projectsOf(call)).find(({ name }) => name === project);

const templatesOf = ({ services }: Call) => services.state.templates.latest();

const templateState = async (call: Call, { name }: { readonly name: string }) =>
  (await templatesOf(call)).get(name);

const choices = optional({
  vcpuCount: z.int(), memory: text.describe('Such as `2GiB`'), segment: text,
  address: text.describe('Such as `192.0.2.10/24`'), cloudInitUserData: z.string(),
});

async function requireTemplates(call: Call, project: Pick<ProjectEntry, 'templates'>) {
  const templates = await templatesOf(call);
  const unknown = project.templates.find((one) => !templates.has(one));
  if (unknown) throw new CodedError('api/unknown', `no template is named ${unknown}`);
}

const storeProject = async (call: Call, { encrypted, ...project }: ProjectEntry) => ({
  changed: await proposeOne(call,
    { kind: 'set-project', project: { ...project, ...encrypted && { encrypted } } })
    .catch(rethrowOutdatedLedger('projects')),
});

export const projectHandlers: readonly Handler[] = [
  serve(listProjects, async (call) => {
    const projects = (await projectsOf(call)).filter(({ name }) => call.may(name));
    const keys = projects.map(({ name }) => projectKey(name));
    const entries = await (await call.backend.ledger()).listVms({ keys });
    return projects
      .map((project) => ({ ...project, usage: usageOf(specsOf(project.name, entries)) }));
  }),
  serve(createProject, async (call, input) => {
    const { project: name, isolation, ranges = [], ruleSets = [], ...settings } = input;
    if (await projectState(call, input) !== undefined) {
      throw new CodedError('project/refused', `${name} exists; change it with \`novacron project `
        + 'set` and `novacron firewall project`');
    }
    await requireTemplates(call, settings);
    // First, so that the project never exists without its isolation.
    await changeNetwork(call, name, { isolation, ranges, ruleSets });
    return storeProject(call, { name, ...settings });
  }, projectState),
  serve(setProject, async (call, { project: name, ...settings }) => {
    await requireTemplates(call, settings);
    // A client of release 0.2.0 does not know the field, and must not lift the requirement.
    const { encrypted = (await projectState(call, { project: name }))?.encrypted } = settings;
    return storeProject(call, { name, ...settings, encrypted });
  }, projectState),
  serve(deleteProject, async (call, { project: name }) => {
    await refuseIfPoolUses(call, 'project', name);
    const changed = await proposeOne(call, { kind: 'remove-project', name });
    await call.services.tokens.revokeAll(({ project }) => project === name);
    await removeNetwork(call, name);
    await forgetBudget(call, name);
    await detachProposals(call.services, name);
    return { changed };
  }, projectState),
  serve(listTemplates, async (call) => {
    const own = (await projectsOf(call))
      .flatMap((one) => (call.may(one.name) ? one.templates : []));
    return [...(await templatesOf(call)).values()]
      .filter(({ name }) => call.may(undefined) || own.includes(name));
  }),
  serve(setTemplate, async (call, { name, spec }) => {
    const template = readTemplate(name, spec);
    await call.services.state.templates.update((templates) => templates.set(name, template));
    await noteTemplateChange(call, name);
    return { changed: true };
  }, templateState),
  serve(deleteTemplate, async (call, { name }) => {
    await refuseIfPoolUses(call, 'template', name);
    const user = (await projectsOf(call)).find(({ templates }) => templates.includes(name));
    if (user === undefined) {
      return call.services.state.templates.update((all) => ({ changed: all.delete(name) }));
    }
    throw new CodedError('input/invalid',
      `the project ${user.name} offers ${name}: first take it from that project's templates`);
  }, templateState),
];

const creation = z.object({
  name: vmName, template: templateName, ...choices,
  ...optional({ host: hostName, start: z.boolean() }),
});

export const createProjectVm = longRow({
  id: 'createProjectVm', route: 'POST /v1/projects/{project}/vms',
  summary: 'Create a VM in a project from one of its templates',
  access: 'operate', resource: 'new-vm', inProjects: true,
  input: creation.shape, result: results.lifecycleOutcome,
}, async (call, input: z.infer<typeof creation> & { readonly project: string }) => {
  const { name, host, start } = input;
  refuseReservedName(call, name);
  const project = await findProject(call, input.project);
  const template = (await templatesOf(call)).get(input.template);
  if (template === undefined || !project.templates.includes(input.template)) {
    throw new CodedError('project/refused', `it has no template ${input.template}`);
  }
  const network = await readNetwork(call, project.name);
  const spec = specInProject(
    { ...network?.isolation && { firewall: {} }, ...template }, project, name, input);
  return createVm.run(call, { spec, host, start, request: call.request });
});
