/** The fields and types of JSON output, and the changes to them that would break a script. */

/** Scripts branch on these, so their values count too. */
const fixedValues = new Set(['exitCode', 'ok', 'version', 'command', 'code', 'outcome', 'step']);

/** A measurement decides whether these are there. If they are, their type counts. */
const measured = [
  /\.(predicted|prediction|connections|waitingFor|etaMs|estimatedDowntimeMs)$/,
  /\.path\.(bytesPerSecond|roundTripMs|jitterMs|lostPart)$/,
  // Which commands the newest audit records belong to depends on their order.
  /\.records\[\]\.(input|input\.name|address|workflowId|occurredAtMs|outcome)$/,
];

/** Blanks the values, and keeps one element of each shape in a list. */
export function shapeOf(value: unknown, key = ''): unknown {
  if (Array.isArray(value)) {
    const shapes = new Set(value.map((element) => JSON.stringify(shapeOf(element))));
    return [...shapes].map((text) => JSON.parse(text));
  }
  if (value === null) return null;
  if (typeof value === 'object') {
    return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, shapeOf(field, name)]));
  }
  if (fixedValues.has(key)) return value;
  if (typeof value === 'string') return '';
  return typeof value === 'number' ? 0 : true;
}

function typeOf(value: unknown, path: string): string {
  if (value === null) return 'null';
  if (Array.isArray(value)) return 'array';
  const isFixed = typeof value !== 'object' && fixedValues.has(path.split('.').at(-1)!) && !isMeasured(path);
  return isFixed ? JSON.stringify(value) : typeof value;
}

const isMeasured = (path: string): boolean => measured.some((pattern) => pattern.test(path));

/** The values one level down, by the step that leads to them. */
function childrenOf(values: readonly unknown[]): Map<string, unknown[]> {
  const children = new Map<string, unknown[]>();
  for (const value of values) {
    if (value === null || typeof value !== 'object') continue;
    for (const [name, child] of Object.entries(value)) {
      const step = Array.isArray(value) ? '[]' : `.${name}`;
      children.set(step, [...children.get(step) ?? [], child]);
    }
  }
  return children;
}

/** A path inside a list has several values. */
function breaksAt(path: string, old: readonly unknown[], now: readonly unknown[]): string[] {
  if (isMeasured(path) && now.every((value) => value === null)) return [];
  if (now.length === 0) return [`${path} is gone`];
  const types = new Set(now.map((value) => typeOf(value, path)));
  // A recorded null says only that the field exists.
  const lost = old.map((value) => typeOf(value, path)).find((type) => type !== 'null' && !types.has(type));
  if (lost !== undefined) return [`${path} was ${lost}, is ${[...types].join(' or ')}`];
  const children = childrenOf(now);
  return [...childrenOf(old)].flatMap(([step, values]) => breaksAt(`${path}${step}`, values, children.get(step) ?? []));
}

export const outputBreaks = (released: unknown, current: unknown): string[] => breaksAt('', [released], [current]);
