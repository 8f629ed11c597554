/** Flattens a zod schema into one row per key, for the configuration reference. Pure. */
import type { z } from 'zod';

export interface SchemaKey {
  /** Dotted path; `[]` stands for the items of a list and `*` for the values of a map. */
  readonly key: string;
  readonly type: string;
  readonly required: boolean;
  /** Undefined if the key has no default. */
  readonly defaultValue: unknown;
  readonly description: string;
}

type Schema = z.core.$ZodType;
const definitionOf = (schema: Schema) => (schema as z.core.$ZodTypes)._zod.def;

/** The schema, then each one that it wraps, down to the one that gives the value its type. */
function layersOf(schema: Schema): Schema[] {
  const definition = definitionOf(schema);
  if ('innerType' in definition) return [schema, ...layersOf(definition.innerType)];
  if (definition.type === 'lazy') return [schema, ...layersOf(definition.getter())];
  if (definition.type !== 'pipe') return [schema];
  // Users write the input side, unless that is a conversion which accepts anything.
  const isUntyped = ['transform', 'unknown', 'any'].includes(coreOf(definition.in).type);
  return [schema, ...layersOf(isUntyped ? definition.out : definition.in)];
}
const coreOf = (schema: Schema) => definitionOf(layersOf(schema).at(-1) ?? schema);

function coreTypeOf(schema: Schema): string {
  const core = coreOf(schema);
  const choices = (values: readonly unknown[]): string =>
    values.map((value) => `\`${String(value)}\``).join(', ');
  switch (core.type) {
    case 'enum': return choices(Object.values(core.entries));
    case 'literal': return choices(core.values);
    case 'union': return [...new Set(core.options.map(typeOf))].join(' or ');
    case 'array': return `list of ${typeOf(core.element)}`;
    case 'record': return `map of ${typeOf(core.valueType)}`;
    case 'number': return 'format' in core && core.format === 'safeint' ? 'integer' : 'number';
    default: return core.type;
  }
}

const typeOf = (schema: Schema): string => coreTypeOf(schema)
  + (layersOf(schema).some((layer) => definitionOf(layer).type === 'nullable') ? ' or null' : '');

function keyOf(key: string, schema: Schema): SchemaKey {
  const layers = layersOf(schema);
  const definitions = layers.map(definitionOf);
  const withDefault = definitions.find((definition) => 'defaultValue' in definition);
  return {
    key, type: typeOf(schema), defaultValue: withDefault?.defaultValue,
    required: withDefault === undefined && !definitions.some(({ type }) => type === 'optional'),
    description: layers.map((layer) => (layer as z.ZodType).description).find(Boolean) ?? '',
  };
}

/** Every key of `schema`, each followed by the keys nested in it. */
export function schemaKeys(schema: Schema, path = ''): SchemaKey[] {
  const core = coreOf(schema);
  switch (core.type) {
    case 'array': return schemaKeys(core.element, `${path}[]`);
    case 'record': return schemaKeys(core.valueType, `${path}.*`);
    case 'union': return [...new Map(core.options.flatMap((option) => schemaKeys(option, path))
      .map((row) => [row.key, row])).values()];
    case 'object': return Object.entries(core.shape).flatMap(([name, value]) => {
      const key = path === '' ? name : `${path}.${name}`;
      return [keyOf(key, value), ...schemaKeys(value, key)];
    });
    default: return [];
  }
}
