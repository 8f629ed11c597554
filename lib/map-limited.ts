/** Like `Promise.all` over a map, with at most `countMax` calls at a time. */
export async function mapLimited<Item, Result>(
  items: readonly Item[], countMax: number, map: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const [results, remaining] = [[] as Result[], items.entries()];
  await Promise.all(Array.from({ length: countMax }, async () => {
    for (const [at, item] of remaining) results[at] = await map(item);
  }));
  return results;
}
