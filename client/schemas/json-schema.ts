/**
 * The JSON Schema (draft 7) of what users may write for a zod schema. zod's own conversion sees a
 * value only after `preprocess`, and would refuse "2GiB". Where a rule has no JSON Schema, the
 * result accepts more than the product, never less.
 */
import { z } from 'zod';
import { formOf } from '../../contracts/input/written-forms.ts';

export interface JsonSchema {
  [keyword: string]: unknown;
  type?: string | string[];
  pattern?: string | undefined;
  description?: string | undefined;
  enum?: unknown[];
  anyOf?: JsonSchema[];
  properties?: Record<string, JsonSchema>;
  required?: string[];
}

type Schema = z.core.$ZodType;

interface Place {
  /** Whether the reader of the file makes the paths under this key absolute. */
  readonly isPathKey?: ((key: string) => boolean) | undefined;
  readonly key?: string;
}

const defOf = (schema: Schema) => (schema as z.core.$ZodTypes)._zod.def;
const accepts = (schema: Schema, value: unknown): boolean => z.safeParse(schema, value).success;
const typesOf = ({ type = [] }: JsonSchema): string[] => [type].flat();

/** The text that follows "expected" in the product's own errors. */
function expectationOf(schema: Schema): string | undefined {
  const message = defOf(schema).error?.({ code: 'invalid_type', input: undefined } as never);
  return typeof message === 'string' ? message : message?.message;
}

/** A pattern restricts only text, where `enum` would exclude all other types. */
function wordsAsPattern(json: JsonSchema): JsonSchema {
  const { enum: words, ...rest } = json;
  return words?.every((word) => typeof word === 'string' && /^[\w-]+$/.test(word))
    ? { ...rest, pattern: `^(${words.join('|')})$`, examples: words } : json;
}

/** Merges schemas of different types, since editors report the errors of `anyOf` poorly. */
function either(one: JsonSchema, other: JsonSchema): JsonSchema {
  const type = [...typesOf(one), ...typesOf(other)];
  const families = new Set(type.map((name) => name.replace('integer', 'number')));
  const parts = [one, other].map(wordsAsPattern);
  const canMerge = families.size === type.length
    && parts.every((part) => part.type && !part.enum && !part['allOf']);
  return canMerge ? { ...parts[1], ...parts[0], type }
    : { description: one.description, anyOf: [...one.anyOf ?? [one], other] };
}

function orNull(json: JsonSchema): JsonSchema {
  if (json.anyOf) return { ...json, anyOf: json.anyOf.map(orNull) };
  if (json.type === undefined || typesOf(json).includes('null')) return json;
  const type = [...typesOf(json), 'null'];
  return { ...json, type, ...(json.enum && { enum: [...json.enum, null] }) };
}

function orText(json: JsonSchema, pattern: string | undefined): JsonSchema {
  return typesOf(json).includes('string') && json.enum === undefined
    ? { ...json, pattern: pattern && json.pattern && `${json.pattern}|${pattern}` }
    : either(json, { type: 'string', pattern });
}

function byZod(schema: Schema): JsonSchema {
  // Validators disagree on formats, and on multiples of a fraction.
  const { $schema: _schema, format: _format, multipleOf: _step, const: only, ...json } =
    z.toJSONSchema(schema,
      { target: 'draft-7', io: 'input', unrepresentable: 'any', metadata: z.registry() });
  return { ...json, ...(only !== undefined && { enum: [only] }) } as JsonSchema;
}

function ofText(schema: Schema, { isPathKey, key = '' }: Place): JsonSchema {
  if (isPathKey?.(key)) {
    return { type: 'string', description: "a path, absolute or from this file's folder" };
  }
  const checks = (defOf(schema).checks ?? [])
    .map(({ _zod }) => _zod.def as { tx?: object; fn?: object; pattern?: RegExp });
  const [text] = checks.flatMap(({ tx, fn }) => formOf(tx ?? fn ?? {})?.text ?? []);
  // After an `overwrite`, the checks see another text than the written one.
  const isPlain = checks.every(({ tx, pattern }) => tx === undefined && !pattern?.flags);
  return { ...isPlain ? byZod(schema) : { type: 'string' }, ...(text && { pattern: text.source }) };
}

function ofObject({ shape, catchall }: z.core.$ZodObjectDef, place: Place): JsonSchema {
  const fields = Object.entries(shape);
  return {
    type: 'object',
    properties: Object.fromEntries(
      fields.map(([key, field]) => [key, jsonSchemaOf(field, { ...place, key })])),
    required: fields.flatMap(([key, field]) => (accepts(field, undefined) ? [] : key)),
    additionalProperties: catchall
      && (defOf(catchall).type !== 'never' && jsonSchemaOf(catchall, place)),
  };
}

/** Editors complete and check only the variant that `key` names. */
export function variantsBy(key: string, variants: readonly JsonSchema[]): JsonSchema {
  const namesOf = ({ properties }: JsonSchema): unknown[] => properties?.[key]?.enum ?? [];
  return {
    type: 'object', required: [key],
    properties: { [key]: { type: 'string', enum: variants.flatMap(namesOf) } },
    allOf: variants.map((then) => ({
      if: { type: 'object', required: [key], properties: { [key]: { enum: namesOf(then) } } }, then,
    })),
  };
}

export const withOptional = (key: string, json: JsonSchema): JsonSchema =>
  ({ ...json, required: json.required?.filter((one) => one !== key) ?? [] });

function ofPipe(def: z.core.$ZodPipeDef, place: Place): JsonSchema {
  const [first, second] = [defOf(def.in), defOf(def.out)];
  if (first.type !== 'transform') return jsonSchemaOf(def.in, place);
  const form = formOf(first.transform);
  // Without `accepting`, it could take anything.
  if (form === undefined) return {};
  const { impliedKey, text } = form;
  if (impliedKey !== undefined && second.type === 'union') {
    return { anyOf: second.options.toReversed()
      .map((option) => withOptional(impliedKey, jsonSchemaOf(option, place))) };
  }
  const json = jsonSchemaOf(def.out, place);
  return 'text' in form ? orText(json, text?.source) : json;
}

function structureOf(schema: Schema, place: Place): JsonSchema {
  const def = defOf(schema);
  const inner = (one: Schema): JsonSchema => jsonSchemaOf(one, place);
  switch (def.type) {
    case 'string': return ofText(schema, place);
    case 'object': return ofObject(def, place);
    case 'pipe': return ofPipe(def, place);
    case 'array': return {
      ...byZod(z.core.clone(schema, { ...def, element: z.unknown() } as typeof def)),
      items: inner(def.element),
    };
    case 'record': return {
      type: 'object', propertyNames: jsonSchemaOf(def.keyType),
      additionalProperties: inner(def.valueType),
    };
    case 'union': return 'discriminator' in def
      ? variantsBy(String(def.discriminator), def.options.map(inner))
      : def.options.map(inner).reduce(either);
    case 'custom': return formOf(def.fn) ? { type: 'string', pattern: formOf(def.fn)?.text?.source }
      : {};
    // It may contain itself.
    case 'lazy': return {};
    default: return 'innerType' in def ? inner(def.innerType) : byZod(schema);
  }
}

export function jsonSchemaOf(schema: Schema, place: Place = {}): JsonSchema {
  const structure = structureOf(schema, place);
  const expected = structure.description ?? expectationOf(schema);
  const json = {
    // VS Code and yaml-language-server show this in place of the pattern.
    ...(structure.pattern && expected && { patternErrorMessage: `Expected ${expected}` }),
    ...structure, description: z.globalRegistry.get(schema)?.description ?? expected,
  };
  return accepts(schema, null) ? orNull(json) : json;
}
