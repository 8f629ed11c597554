/** `kind: Project`, with its network. */
import { projectName } from '../../../contracts/api/access.ts';
import { amounts } from '../../../contracts/api/project.ts';
import { openNetwork, type ProjectNetwork } from '../../../contracts/firewall/rules.ts';
import { sizeField } from '../../../contracts/input/fields.ts';
import { sizeText } from '../../../contracts/units.ts';
import { pickFields } from '../../input/field.ts';
import { readRecords } from '../../ledger/records.ts';
import { createProject, setProject } from '../../operations/projects.ts';
import { anyField, bodyOf, defineKind, documentOf, held, shapeOf, type Step } from '../kind.ts';
import { plain, statedDifferences, type Group } from '../values.ts';

const size = sizeField({ example: '64GiB' });
const schema = documentOf('Project', projectName, {
  ...shapeOf(createProject.fields),
  quota: amounts.extend({ memoryBytes: size, diskBytes: size }).partial().optional(),
});

const ofNetwork = /^(isolation|ranges|ruleSets)/;
const keysIn = (kind: string, names: unknown = []): string[] =>
  (names as string[]).map((name) => `${kind}/${name}`);

export const projectKind = defineKind({
  kind: 'Project', schema, rights: { read: 'listProjects', write: 'setProject' },
  changedBy: {
    createProject: anyField, deleteProject: anyField, setProjectNetwork: ofNetwork,
    setProject: /^(?!isolation|ranges|ruleSets)/,
  },
  observe: async ({ backend }) => {
    const { records } =
      await readRecords<ProjectNetwork>(await backend.ledger(), { of: 'project-network' });
    const networks = new Map(records.map(({ name, value }) => [name, value]));
    const projects = await (await backend.keeping()).listProjects();
    return new Map(projects.map(({ name, ...entry }) => {
      const settings: Group = { ...entry, ...networks.get(name) ?? openNetwork };
      const quota = Object.fromEntries(Object.entries(plain(entry.quota)).map(([key, amount = 0]) =>
        [key, key.endsWith('Bytes') ? sizeText(amount) : amount]));
      return [name, { project: name, settings, fields: { ...settings, quota } }];
    }));
  },
  uses: (value) => {
    const { templates, ruleSets } = bodyOf(value);
    return [...keysIn('Template', templates), ...keysIn('RuleSet', ruleSets)];
  },
  plan: ({ name: project, value }, found) => {
    const wanted = bodyOf(value);
    const merged: Group = { project, ...found?.settings, ...wanted };
    const { isolation = true, ranges = [], ruleSets } = merged as Partial<ProjectNetwork>;
    const differences = statedDifferences({ encrypted: false, ...found?.settings }, wanted);
    if (isolation && ranges.length === 0) {
      return held('blocked', 'write its address ranges, or isolation: false', differences);
    }
    if (found === undefined) {
      return { differences, steps: [{ operation: 'createProject', input: merged }] };
    }
    const steps: Step[] = [];
    if (differences.some(({ field }) => ofNetwork.test(field))) {
      steps.push({ operation: 'setProjectNetwork',
        input: { project, ranges, ruleSets, isolation: isolation ? 'on' : 'off' } });
    }
    if (differences.some(({ field }) => !ofNetwork.test(field))) {
      steps.push({ operation: 'setProject', input: pickFields(setProject.fields, merged) });
    }
    return { differences, steps };
  },
  remove: (project) => [{ operation: 'deleteProject', input: { project } }],
});
