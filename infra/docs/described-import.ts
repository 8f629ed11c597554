/**
 * Imports a module with its doc comments turned into zod descriptions, so that the comment on a
 * configuration key is also its text in the reference. Only the documentation generator uses this.
 */
import { registerHooks, stripTypeScriptTypes } from 'node:module';
import { parse } from 'acorn';
import type { Comment, Node, Property } from 'acorn';

/** Marks this copy of a module, and of every project module that it imports. */
const query = '?described';
const helper = 'function described$(text, value) {'
  + ' return value?._zod === undefined ? value : value.describe(text); }';

function* propertiesOf(node: unknown): Generator<Property> {
  if (typeof node !== 'object' || node === null) return;
  if ((node as Node).type === 'ObjectExpression') {
    yield* (node as { properties: Property[] }).properties
      .filter(({ type, kind, method }) => type === 'Property' && kind === 'init' && !method);
  }
  for (const child of Object.values(node)) yield* propertiesOf(child);
}

/** Wraps the value of each object property that follows a doc comment in a call of the helper. */
function withDescriptions(code: string): string {
  const comments: Comment[] = [];
  const tree = parse(code, { ecmaVersion: 'latest', sourceType: 'module', onComment: comments });
  const docs = new Map(comments.filter(({ type, value }) => type === 'Block' && value[0] === '*')
    .map(({ end, value }) => [end + code.slice(end).search(/\S/),
      value.replaceAll(/^\s*\*/gm, '').replaceAll(/\s+/g, ' ').trim()]));
  const insertions = [...propertiesOf(tree)].flatMap(({ start, end, key, shorthand }) => {
    if (!docs.has(start)) return [];
    const call = `described$(${JSON.stringify(docs.get(start))}, `;
    return shorthand ? [{ at: end, text: `: ${call}${code.slice(start, end)})` }]
      : [{ at: code.indexOf(':', key.end) + 1, text: call }, { at: end, text: ')' }];
  });
  const edited = insertions.toSorted((a, b) => b.at - a.at)
    .reduce((text, { at, text: part }) => text.slice(0, at) + part + text.slice(at), code);
  return `${edited}\n${helper}\n`;
}

export async function importDescribed(url: URL): Promise<Record<string, unknown>> {
  const hooks = registerHooks({
    resolve(specifier, context, next) {
      const isOurs = context.parentURL?.endsWith(query) === true && /^\..*\.ts$/.test(specifier);
      return next(isOurs ? specifier + query : specifier, context);
    },
    load(moduleUrl, context, next) {
      const loaded = next(moduleUrl, context);
      if (!moduleUrl.endsWith(query)) return loaded;
      const source = Buffer.from(loaded.source as string | Uint8Array).toString();
      return { format: 'module', source: withDescriptions(stripTypeScriptTypes(source)) };
    },
  });
  try {
    return await import(url.href + query) as Record<string, unknown>;
  } finally {
    hooks.deregister();
  }
}
