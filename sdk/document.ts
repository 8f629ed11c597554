/** Writes the API's OpenAPI document in the form that the SDK generators read. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { openApiDocument } from '../runners/api/openapi.ts';
import { operations } from '../runners/api/operations/index.ts';

/**
 * The server checks values and fills in defaults, so a client needs only the types. It then also
 * works with a server whose limits differ.
 */
const serverKeywords = new Set(['pattern', 'minLength', 'maxLength', 'minimum', 'maximum',
  'exclusiveMinimum', 'minItems', 'maxItems', 'default']);

type Json = Record<string, unknown>;

function typesOnly(schema: Json): Json {
  const kept = Object.entries(schema).filter(([keyword, value]) => !serverKeywords.has(keyword)
    && !(keyword === 'enum' && schema['type'] !== 'string')
    && !(keyword === 'additionalProperties' && value === false));
  return Object.fromEntries(kept);
}

function documentWith(errors: Json): string {
  const forPrograms = operations.filter(({ path }) => !path.startsWith('/v1/oidc/'));
  return JSON.stringify(openApiDocument(forPrograms), (key, value: Json | null) => {
    if (typeof value?.['type'] === 'string' || value?.['oneOf']) return typesOnly(value);
    if (key === 'text/event-stream') return { schema: { type: 'string' } };
    return key === 'responses' && value?.['default']
      ? { ...value, default: undefined, ...errors } : value;
  }, 1);
}

/** An unchanged file keeps its time, so Cargo compiles nothing. */
function update(file: string, text: string): void {
  const path = join(import.meta.dirname, file);
  if (!existsSync(path) || readFileSync(path, 'utf8') !== text) writeFileSync(path, text);
}

// These clients raise errors from a hook, so that a call's type is that of its success.
update('openapi.json', documentWith({}));

// Rust's generator takes `default` for a success, and parses only `application/json`.
const problem = { description: 'A failure', content: {
  'application/json': { schema: { $ref: '#/components/schemas/Problem' } } } };
update('rust/openapi.json', documentWith({ '4XX': problem, '5XX': problem }));
