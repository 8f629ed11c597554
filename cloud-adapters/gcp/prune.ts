/**
 * Deletes writes, sealed or not, but no piece that another needs. A crash at any step leaves what
 * a repeat needs.
 */
import { ifFound } from '../session.ts';
import type { Gcp } from './account.ts';
import { RunFolder } from './bucket.ts';
import { mapRequests } from './concurrency.ts';
import { chainOf, listSent, parseManifest, readManifest, readPage } from './manifest.ts';
import type { Manifest, Page } from './manifest.ts';

const manifestsMsMax = 60_000;

/** The pages of several manifests, by page number. */
class PageVersions extends Map<number, Set<Page>> {
  add(manifest: Manifest): void {
    for (const [number, page] of manifest) {
      this.set(number, (this.get(number) ?? new Set<Page>()).add(page));
    }
  }
}

/** Returns what the write holds. Under its new name, a manifest keeps nothing alive. */
async function retire(folder: RunFolder, write: string): Promise<Manifest[]> {
  const [sealed, retired] = [`manifests/${write}`, `retired/${write}`];
  const data = await ifFound(folder.read(sealed)) ?? await ifFound(folder.read(retired));
  if (data === undefined) return Object.values(await listSent(folder, write));
  await folder.put(retired, data);
  await folder.delete(sealed);
  return [parseManifest(data, retired)];
}

/** Deletes those of the pages, and of their pieces, that no sealed point of the chain has. */
async function deleteUnshared(folder: RunFolder, chain: string, retired: PageVersions):
Promise<true> {
  const sealed = new PageVersions();
  await mapRequests(await folder.list(`manifests/${chain}`),
    async (object) => sealed.add(await readManifest(folder, object)));
  await mapRequests(retired, async ([number, versions]) => {
    const pages = [...versions].filter((page) => !sealed.get(number)?.has(page));
    if (pages.length === 0) return;
    const unused = new Set<string>();
    await mapRequests(pages, async (page) => {
      // A page is deleted after its pieces, so a missing one has been dealt with.
      for (const { name } of await ifFound(readPage(folder, page)) ?? []) unused.add(name);
    });
    for (const page of sealed.get(number) ?? []) {
      for (const { name } of await readPage(folder, page)) unused.delete(name);
    }
    await mapRequests(unused, folder.delete);
    await mapRequests(pages.filter((page) => typeof page === 'string'), folder.delete);
  });
  return true;
}

/** It reads each manifest and page once, however many writes go. */
export async function removeWritten(gcp: Gcp, run: string, writes: readonly string[]):
Promise<void> {
  const folder = new RunFolder(gcp, run);
  for (const [chain, members] of Map.groupBy(writes, chainOf)) {
    const retired = new PageVersions();
    await mapRequests(members, async (write) => {
      for (const manifest of await retire(folder, write)) retired.add(manifest);
    });
    if (retired.size > 0) {
      // A manifest that vanishes may have passed its pieces to one that the listing missed.
      await gcp.session.until(`the manifests of ${chain}*`,
        () => ifFound(deleteUnshared(folder, chain, retired)), manifestsMsMax);
    }
    await mapRequests(members, async (write) => {
      await folder.delete(`retired/${write}`);
      await folder.delete(`points/${write}`);
    });
  }
}
