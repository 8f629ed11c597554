/** The OpenAPI document of the operation table. Version 3.0, which every generator reads. */
import { z } from 'zod';
import { idempotencyKey } from '../../contracts/api/requests.ts';
import { problem } from '../../contracts/api/resources.ts';
import { version } from '../../lib/installation.ts';
import type { Operation } from './operation.ts';

type Json = Record<string, unknown>;

const capitalised = (id: string): string => id.replace(/^./, (letter) => letter.toUpperCase());
const uri = (id: string): string => `#/components/schemas/${id}`;

/** A server-sent event. */
const event = { type: 'object', required: ['data'], properties: { data: { type: 'string' } } };

const conversion = {
  target: 'openapi-3.0', io: 'input', unrepresentable: 'any',
  override: ({ jsonSchema }: { jsonSchema: Json }) => {
    // Generators make a plain integer 32 bits wide, and a plain number a float.
    if (jsonSchema['type'] === 'integer') jsonSchema['format'] = 'int64';
    if (jsonSchema['type'] === 'number') jsonSchema['format'] = 'double';
    if (jsonSchema['minimum'] === Number.MIN_SAFE_INTEGER) delete jsonSchema['minimum'];
    if (jsonSchema['maximum'] === Number.MAX_SAFE_INTEGER) delete jsonSchema['maximum'];
  },
} as const;

function parametersOf(shape: z.ZodRawShape, place: 'path' | 'query' | 'header'): Json[] {
  const { properties = {}, required = [] } = z.toJSONSchema(z.object(shape), conversion);
  return Object.entries(properties).map(([name, property]) => {
    const { description, ...schema } = property as Json;
    return { name, in: place, required: required.includes(name), description, schema };
  });
}

type Reference = (schema: z.ZodType, fallbackName: string) => Json;

function describe(row: Operation, reference: Reference): Json {
  const { id, summary, access, path, input, output, hasBody, isLong } = row;
  const json = (schema: z.ZodType, role: string, type = 'application/json'): Json =>
    ({ [type]: { schema: reference(schema, `${capitalised(id)}${role}`) } });
  const form = row.isForm && 'application/x-www-form-urlencoded';
  const takesBody = hasBody && Object.keys(input.shape).length > 0;
  return {
    operationId: id, summary, tags: [path.split('/')[2] ?? 'health'], 'x-access': access,
    ...(row.result && { 'x-result': reference(row.result, `${capitalised(id)}Result`) }),
    ...(access === 'public' && { security: [] }),
    parameters: [
      ...parametersOf(row.parameters.shape, 'path'),
      ...(hasBody ? [] : parametersOf(input.shape, 'query')),
      ...(isLong ? parametersOf({ 'Idempotency-Key': idempotencyKey.optional() }, 'header') : []),
    ],
    ...(takesBody && { requestBody: { required: true, content: json(input, 'Request', form) } }),
    responses: {
      ...(output === 'redirect' ? { 302: { description: 'Redirect' } } : { [isLong ? 202 : 200]: {
        description: isLong ? 'The operation has started' : 'Success',
        content: typeof output === 'string'
          ? { [output]: { schema: output === 'text/event-stream' ? event : {
            type: 'string', ...output === 'application/octet-stream' && { format: 'binary' } } } }
          : json(output, 'Response'),
      } }),
      default: { $ref: '#/components/responses/Problem' },
    },
  };
}

export function openApiDocument(table: readonly Operation[]): Json {
  const registry = z.registry<{ id: string }>();
  const register = (schema: z.core.$ZodType, fallbackName?: string): string | undefined => {
    const id = registry.get(schema)?.id ?? z.globalRegistry.get(schema)?.id ?? fallbackName;
    if (id !== undefined && !registry.has(schema)) registry.add(schema, { id });
    return id;
  };
  const reference: Reference = (schema, fallbackName) => {
    // Finds the named schemas inside this one.
    z.toJSONSchema(schema,
      { ...conversion, override: ({ zodSchema }) => void register(zodSchema) });
    return { $ref: uri(register(schema, fallbackName)!) };
  };
  const paths = Object.fromEntries([...Map.groupBy(table, ({ path }) => path)].map(([path, rows]) =>
    [path, Object.fromEntries(
      rows.map((row) => [row.method.toLowerCase(), describe(row, reference)]))]));
  const content = { 'application/problem+json': { schema: reference(problem, '') } };
  const schemas = Object.entries(z.toJSONSchema(registry, { ...conversion, uri }).schemas)
    .map(([name, { id: _, $id: __, ...schema }]) => [name, schema]);
  return {
    openapi: '3.0.3', info: { title: 'NovaCron', version }, paths, security: [{ token: [] }],
    components: {
      schemas: Object.fromEntries(schemas),
      responses: { Problem: { description: 'A failure, as in RFC 9457', content } },
      securitySchemes: { token: { type: 'http', scheme: 'bearer' } },
    },
  };
}
