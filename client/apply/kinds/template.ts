/** `kind: Template`. A document replaces the whole template. */
import { differences } from '../../../contracts/guest/spec-versions.ts';
import { vmRequest } from '../../../contracts/input/vm-request.ts';
import { readTemplate } from '../../../lib/templates/template.ts';
import { anyField, bodyOf, checkedBy, defineKind, documentOf, replacing } from '../kind.ts';
import { readPools, replacesMembers } from './pool.ts';
import { imageFields, specFields, usedBySpec, withImagePaths } from './spec-fields.ts';

const { name: nameField, ...shape } = vmRequest.in.shape;
const templateOf = (value: { readonly name: string }) => readTemplate(value.name, bodyOf(value));

export const templateKind = defineKind({
  kind: 'Template',
  schema: documentOf('Template', nameField, { ...shape, ...imageFields })
    .superRefine(checkedBy(templateOf)),
  rights: { read: 'listTemplates', write: 'setTemplate' },
  changedBy: { setTemplate: anyField, deleteTemplate: anyField },
  observe: async ({ templates }) => new Map([...await templates()]
    .map(([name, spec]) => [name, { spec, fields: specFields(spec) }])),
  uses: usedBySpec,
  plan: async ({ name, value }, found, cluster) => {
    const spec = await withImagePaths(value, found?.spec, cluster);
    const needs = replacesMembers(
      (await readPools(cluster)).filter(({ settings }) => settings.template === name));
    return replacing(found, differences('', { ...found?.fields }, specFields(templateOf(spec))),
      { operation: 'setTemplate', input: { name, spec: bodyOf(spec) }, needs });
  },
  remove: (name) => [{ operation: 'deleteTemplate', input: { name } }],
});
