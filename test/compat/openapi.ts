/** The OpenAPI document without its prose, and the changes that would break a caller or an SDK. */
import { join } from 'node:path';

const lowerLimits = ['minimum', 'minLength', 'minItems', 'minProperties'] as const;
const upperLimits = ['maximum', 'maxLength', 'maxItems', 'maxProperties'] as const;
const restrictions = ['pattern', 'exclusiveMinimum', 'exclusiveMaximum', 'multipleOf', 'uniqueItems'] as const;
type Limits = Partial<Record<typeof lowerLimits[number] | typeof upperLimits[number], number>>;

export interface Schema extends Limits, Partial<Record<typeof restrictions[number], unknown>> {
  $ref?: string;
  type?: string;
  format?: string;
  nullable?: boolean;
  default?: unknown;
  enum?: unknown[];
  properties?: Record<string, Schema>;
  required?: string[];
  additionalProperties?: Schema | boolean;
  items?: Schema;
  allOf?: Schema[];
  anyOf?: Schema[];
  oneOf?: Schema[];
}

interface Message { content?: Record<string, { schema: Schema }> }

export interface Route {
  operationId: string;
  tags: string[];
  security?: unknown[];
  parameters: { name: string; in: string; required?: boolean; schema: Schema }[];
  requestBody?: Message;
  responses: Record<string, Message>;
}

export interface Api {
  /** By method and path: `GET /v1/vms`. */
  routes: Record<string, Route>;
  schemas: Record<string, Schema>;
}

export async function describeApi(root: string): Promise<Api> {
  const { openApiDocument } = await import(join(root, 'runners/api/openapi.ts'));
  const { operations } = await import(join(root, 'runners/api/operations/index.ts'));
  const { paths, components } = JSON.parse(JSON.stringify(openApiDocument(operations)), (key, value) => {
    if (typeof value !== 'string') return value;
    if (key === 'description' || key === 'summary' || key.startsWith('x-')) return undefined;
    return key === '$ref' ? value.split('/').at(-1) : value;
  });
  const routes: Api['routes'] = {};
  for (const [path, methods] of Object.entries<Record<string, Route>>(paths)) {
    for (const [method, route] of Object.entries(methods)) {
      for (const [status, response] of Object.entries(route.responses)) {
        if ('$ref' in response) route.responses[status] = components.responses[response.$ref as string];
      }
      routes[`${method.toUpperCase()} ${path}`] = route;
    }
  }
  return { routes, schemas: components.schemas };
}

type Direction = 'input' | 'result';

/** Follows a reference, and compares the named schema once for each direction. */
type Follow = (name: string, direction: Direction) => Iterable<string>;
interface Place { readonly path: string; readonly direction: Direction; readonly follow: Follow }
const inside = (place: Place, step: string): Place => ({ ...place, path: `${place.path}${step}` });

function* change(what: string, old: unknown, now: unknown): Generator<string> {
  const before = JSON.stringify(old) ?? 'absent';
  const after = JSON.stringify(now) ?? 'absent';
  if (before !== after) yield `${what} was ${before}, is ${after}`;
}

/** OpenAPI 3.0 wraps a reference in `allOf` to describe it. */
const referenceOf = (schema: Schema): string | undefined => schema.$ref ?? schema.allOf?.[0]?.$ref;
const variantsOf = (schema: Schema): Schema[] => schema.oneOf ?? schema.anyOf ?? [];

/** What a generator chooses the type by. In Go and Rust, a wider type is another type too. */
function typeOf(schema: Schema): string {
  const isEnum = schema.type === 'string' && schema.enum !== undefined;
  const isMap = schema.type === 'object' && Object.keys(schema.properties ?? {}).length === 0;
  return [referenceOf(schema), schema.type, schema.format, isEnum && 'enum', isMap && 'map',
    variantsOf(schema).length > 0 && 'union', schema.nullable && 'or null'].filter(Boolean).join(' ');
}

/** Whether a pattern such as `^[a-z]{1,20}$` differs only by a greater length. */
function allowsLonger(old: unknown, now: unknown): boolean {
  const [before, after] = [old, now].map((pattern) => /^(\^\[[^\]]+\]\{\d+),(\d+)\}\$$/.exec(String(pattern)));
  return before?.[1] === after?.[1] && Number(after?.[2]) > Number(before?.[2]);
}

function* narrowings(old: Schema, now: Schema, path: string): Generator<string> {
  const keywords: (keyof Schema)[] = [
    ...lowerLimits.filter((key) => (now[key] ?? -Infinity) > (old[key] ?? -Infinity)),
    ...upperLimits.filter((key) => (now[key] ?? Infinity) < (old[key] ?? Infinity)),
    ...restrictions.filter((key) => now[key] !== undefined && !allowsLonger(old[key], now[key])),
  ];
  if (old.default !== undefined) keywords.push('default');
  if (old.enum === undefined) keywords.push('enum');
  if (now.additionalProperties === false) keywords.push('additionalProperties');
  for (const key of keywords) yield* change(`${path}: ${key}`, old[key], now[key]);
}

function* fieldBreaks(old: Schema, now: Schema, place: Place): Generator<string> {
  for (const name of Object.keys({ ...old.properties, ...now.properties })) {
    const field = inside(place, `.${name}`);
    const before = old.properties?.[name];
    const after = now.properties?.[name];
    if (before) yield* schemaBreaks(before, after, field);
    // An optional field is a pointer in Go and an Option in Rust, so neither change is safe.
    if (after && (before || place.direction === 'input')) {
      yield* change(`${field.path}: required`,
        old.required?.includes(name) ?? false, now.required?.includes(name) ?? false);
    }
  }
}

function* schemaBreaks(old: Schema, now: Schema | undefined, place: Place): Generator<string> {
  const { path, direction, follow } = place;
  if (now === undefined) return yield `${path} is gone`;
  if (typeOf(old) !== typeOf(now)) return yield* change(`${path}: type`, typeOf(old), typeOf(now));
  const reference = referenceOf(old);
  if (reference !== undefined) return yield* follow(reference, direction);
  if (direction === 'input') yield* narrowings(old, now, path);
  for (const value of old.enum ?? []) {
    if (now.enum?.includes(value) === false) yield `${path} lost the value ${JSON.stringify(value)}`;
  }
  // The Python and Rust SDKs refuse a whole result for one unknown value.
  for (const value of direction === 'result' ? now.enum ?? [] : []) {
    if (old.enum?.includes(value) === false) yield `${path} may now be ${JSON.stringify(value)}`;
  }
  yield* fieldBreaks(old, now, place);
  if (old.items) yield* schemaBreaks(old.items, now.items, inside(place, '[]'));
  if (typeof old.additionalProperties === 'object') {
    const values = typeof now.additionalProperties === 'object' ? now.additionalProperties : undefined;
    yield* schemaBreaks(old.additionalProperties, values, inside(place, '.*'));
  }
  // Generators name a variant after its position.
  for (const [index, variant] of variantsOf(old).entries()) {
    yield* schemaBreaks(variant, variantsOf(now)[index], inside(place, `|${index}`));
  }
}

function* messageBreaks(old: Message, now: Message | undefined, place: Place): Generator<string> {
  if (now === undefined) return yield `${place.path} is gone`;
  for (const [type, { schema }] of Object.entries(old.content ?? {})) {
    yield* schemaBreaks(schema, now.content?.[type]?.schema, inside(place, ` ${type}`));
  }
}

/** Go's function has `params` only if the route has a query or a header, and `body` likewise. */
function sdkFunction({ operationId, tags, parameters, requestBody }: Route): string {
  const names = parameters.filter((one) => one.in === 'path').map(({ name }) => name);
  if (parameters.length > names.length) names.push('params');
  if (requestBody) names.push('body');
  return `${tags[0]}.${operationId}(${names.join(', ')})`;
}

const parametersOf = ({ parameters }: Route): Schema => ({
  properties: Object.fromEntries(parameters.map((one) => [`${one.in}.${one.name}`, one.schema])),
  required: parameters.filter((one) => one.required).map((one) => `${one.in}.${one.name}`),
});

function* routeBreaks(old: Route, now: Route | undefined, path: string, follow: Follow): Generator<string> {
  if (now === undefined) return yield `${path} is gone`;
  const input: Place = { path, direction: 'input', follow };
  yield* change(`${path}: SDK function`, sdkFunction(old), sdkFunction(now));
  yield* change(`${path}: security`, old.security, now.security);
  yield* fieldBreaks(parametersOf(old), parametersOf(now), inside(input, ' parameters'));
  if (old.requestBody) yield* messageBreaks(old.requestBody, now.requestBody, inside(input, ' body'));
  for (const [status, response] of Object.entries(old.responses)) {
    yield* messageBreaks(response, now.responses[status], { path: `${path} ${status}`, direction: 'result', follow });
  }
}

export function apiBreaks(released: Api, current: Api): string[] {
  const seen = new Set<string>();
  const follow: Follow = (name, direction) => {
    if (seen.has(`${name} ${direction}`)) return [];
    seen.add(`${name} ${direction}`);
    return schemaBreaks(released.schemas[name]!, current.schemas[name], { path: name, direction, follow });
  };
  return [...new Set([
    ...Object.keys(released.schemas).filter((name) => !current.schemas[name]).map((name) => `${name} is gone`),
    ...Object.entries(released.routes)
      .flatMap(([path, route]) => [...routeBreaks(route, current.routes[path], path, follow)]),
  ])];
}
