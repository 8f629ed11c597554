/** The JSON Schemas of the files that users write (docs/guides/editors.md). */
import type { z } from 'zod';
import { cloudConfig } from '../../contracts/cloud/config.ts';
import { priceTable } from '../../contracts/cloud/cost.ts';
import { experimentFile } from '../../contracts/health/experiment.ts';
import { vmRequest } from '../../contracts/input/vm-request.ts';
import { recoveryPlan } from '../../contracts/recovery/plan.ts';
import { isPathKey } from '../../lib/input-file.ts';
import { kinds } from '../apply/kinds/index.ts';
import { catalogueFile } from '../catalogue/entry.ts';
import { clustersFile } from '../diagnosis/clusters.ts';
import { operatorConfig } from '../operator-config.ts';
import { jsonSchemaOf, variantsBy, withOptional, type JsonSchema } from './json-schema.ts';

/** `readConfigFile` drops these keys unread. */
function withIgnoredKeys(json: JsonSchema): JsonSchema {
  const variants = json['allOf'] as { then: JsonSchema }[] | undefined;
  return {
    ...json, properties: { ...json.properties, $schema: {}, description: {} },
    propertyNames: json['propertyNames']
      && { anyOf: [json['propertyNames'], { enum: ['$schema', 'description'] }] },
    allOf: variants?.map((one) => ({ ...one, then: withIgnoredKeys(one.then) })),
  };
}

const ofFile = (schema: z.ZodType): JsonSchema =>
  withIgnoredKeys(jsonSchemaOf(schema, { isPathKey }));

/** One document, a list of them, or nothing, as after a final `---`. */
function ofDocuments(): JsonSchema {
  const variants = kinds.map(({ kind, schema }) => {
    const json = jsonSchemaOf(schema);
    return { ...json, properties: { ...json.properties, kind: { enum: [kind] } } };
  });
  const document = { $ref: '#/definitions/document' };
  return {
    if: { type: 'array' }, then: { type: 'array', items: document }, else: document,
    definitions: { document: { ...variantsBy('kind', variants), type: ['object', 'null'] } },
  };
}

const published = {
  'apply': ['documents of diff and apply', ofDocuments],
  // The command line may give the name.
  'vm': ['VM spec or template', () => withOptional('name', ofFile(vmRequest))],
  'recovery-plan': ['recovery plan', () => ofFile(recoveryPlan)],
  'experiment': ['experiment', () => ofFile(experimentFile)],
  'catalogue': ['catalogue of templates', () => jsonSchemaOf(catalogueFile)],
  'cloud': ['cloud settings', () => ofFile(cloudConfig)],
  'cloud-prices': ['cloud prices', () => ofFile(priceTable)],
  'clusters': ['list of clusters', () => ofFile(clustersFile)],
  'cli-config': ['command-line configuration', () => ofFile(operatorConfig)],
} as const;

export type SchemaName = keyof typeof published;
export const schemaNames = Object.keys(published) as SchemaName[];
export const subjectOf = (name: SchemaName): string => published[name][0];

export const publishedSchema = (name: SchemaName): JsonSchema => ({
  $schema: 'http://json-schema.org/draft-07/schema#', title: `NovaCron ${subjectOf(name)}`,
  ...published[name][1](),
});

export const schemaText = (name: SchemaName): string =>
  JSON.stringify(publishedSchema(name), null, 2);
