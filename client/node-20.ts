/** Adds `Promise.withResolvers` on Node 20, because users load the client into their own Node. */
if (!('withResolvers' in Promise)) {
  Object.defineProperty(Promise, 'withResolvers', {
    configurable: true, writable: true,
    value: () => {
      const resolvers = {};
      const promise = new Promise((resolve, reject) => {
        Object.assign(resolvers, { resolve, reject });
      });
      return { promise, ...resolvers };
    },
  });
}
