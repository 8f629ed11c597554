/** The limit of nesting in users' values. Schemas and printers recurse, and the stack is finite. */
export const depthMax = 100;
export const tooDeep = `nested more than ${depthMax} levels deep`;

export const isTooDeep = (value: unknown, levelsLeft = depthMax): boolean =>
  typeof value === 'object' && value !== null && !ArrayBuffer.isView(value)
  && (levelsLeft === 0 || Object.values(value).some((inner) => isTooDeep(inner, levelsLeft - 1)));
