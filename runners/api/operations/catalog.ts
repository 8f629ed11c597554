/** The operation table as the web page reads it. Programs use the OpenAPI document instead. */
import { z } from 'zod';
import type { Catalog, CatalogEntry, FormField } from '../../../contracts/api/catalog.ts';
import type { Operation } from '../operation.ts';

const kinds: Readonly<Record<string, FormField['kind']>> =
  { boolean: 'switch', integer: 'number', number: 'number', array: 'list' };

function fieldsOf({ input, fields }: Operation): CatalogEntry['fields'] {
  const { properties = {}, required = [] } =
    z.toJSONSchema(input, { io: 'input', unrepresentable: 'any' });
  return Object.fromEntries(Object.entries(properties).map(([name, property]) => {
    const schema = property as z.core.JSONSchema.JSONSchema;
    const { flag, fallback = schema.default } = fields?.[name] ?? {};
    return [name, {
      kind: kinds[String(schema.type)] ?? 'text', isRequired: required.includes(name),
      help: flag?.help ?? schema.description, choices: schema.enum?.map(String) ?? flag?.choices,
      fallback: typeof fallback === 'object' ? undefined : fallback as FormField['fallback'],
    }];
  }));
}

function entryOf(row: Operation): CatalogEntry {
  const { route, summary, access, inProjects, resource, isLong = false } = row;
  const projects = resource === 'projects' ? 'any' : 'own';
  return {
    route, summary, access, isLong, projects: inProjects ? projects : 'none', fields: fieldsOf(row),
    isList: row.answer?.kind === 'list',
  };
}

export const catalogOf = (table: readonly Operation[]): Catalog =>
  Object.fromEntries(table.map((row) => [row.id, entryOf(row)]));
