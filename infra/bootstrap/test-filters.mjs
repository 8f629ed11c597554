// Lets the set-up of `npm run test:long` skip what only unselected tests need.

/** Whether vitest's file `filters` select one of the named tests in test/long. */
export const selectsLongTest = (filters, names) => {
  const files = names.map((name) => `test/long/${name}.test.ts`);
  return filters.length === 0
    || filters.some((filter) => files.some((file) => file.includes(filter)));
};

export const selectsIsolatedTest = (filters, names) =>
  selectsLongTest(filters, names.map((name) => `isolated/${name}`));
