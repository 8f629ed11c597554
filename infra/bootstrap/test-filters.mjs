// Lets the set-up of `npm run test:long` skip what only unselected tests need.

/** Whether vitest's file `filters` select one of the named tests in test/long/isolated. */
export const selectsIsolatedTest = (filters, names) => {
  const files = names.map((name) => `test/long/isolated/${name}.test.ts`);
  return filters.length === 0
    || filters.some((filter) => files.some((file) => file.includes(filter)));
};
