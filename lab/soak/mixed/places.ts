/** Sorts a lab's files into places, and states what may grow by design. Pure. */
import { gib, mib } from '../../../contracts/units.ts';
import type { Measure } from '../growth.ts';

const kib = 1024;
type Amounts = Partial<Record<Measure, number>>;

export interface Expectation {
  /** Set for what grows by design. Faster growth than `perRound` still fails. */
  readonly design?: { readonly bound: string; readonly perRound: Amounts };
  /** How much comes and goes by itself, where that is more than usual. */
  readonly noise?: Amounts;
  /** A larger reading fails at any slope. */
  readonly ceiling?: Amounts;
  /** It is steady only once the retention has filled. */
  readonly fills?: true;
}

const byDesign = (bound: string, perRound: Amounts): Expectation =>
  ({ design: { bound, perRound } });

/** The first match counts, and the last takes the rest, so that no file goes uncounted. */
const places: readonly (readonly [name: string, paths: RegExp, expectation?: Expectation])[] = [
  ['epoch gates', /^data\/h\d\/gates\//,
    byDesign('none; one file for each VM name on each host', { files: 2.5, bytes: 128 })],
  ['entries of departed VMs', /^data\/h\d\/entries\//,
    byDesign('2,000 on each host', { files: 2.5, bytes: 8 * kib })],
  ['graphs and forecasts', /^data\/h\d\/history\//,
    { ...byDesign('31 days of graphs, 400 days of usage', { bytes: 64 * kib }),
      noise: { bytes: 8 * mib } }],
  ['logs of VMs', /^data\/h\d\/vms\/.*\.log(\.1)?$/,
    byDesign('two parts of 4 MiB for each log', { bytes: 64 * kib })],
  // That of a deleted VM stays for up to a minute.
  ['baselines', /\/\.baselines\//, { noise: { bytes: 512 * mib } }],
  ['state of h1', /^data\/h1\//],
  ['state of h2', /^data\/h2\//],
  ['state of the ledger', /^data\/ledger\//,
    { ...byDesign('one checkpoint and 16 MiB of log', { bytes: 256 * kib }),
      noise: { bytes: 2 * mib } }],
  ['drill reports', /^data\/control\/drills\//,
    byDesign('400 days', { files: 2.5, bytes: 64 * kib })],
  ['audit log', /^data\/api\/audit\//,
    byDesign('none until you archive it', { bytes: 64 * kib })],
  ['recorded usage', /^data\/api\/usage\//, byDesign('800 days', { bytes: 4 * kib })],
  ['state of the API server', /^data\/api\//],
  ['database of Temporal', /^data\/temporal\.db/,
    byDesign('7 days of workflows', { bytes: 4 * mib })],
  ['deleted branches', /^data\/repository\/vms\/job-/, {
    ...byDesign('none; the seal of each deleted branch stays', { files: 12, bytes: 4 * kib }),
    // The last few VMs still have their points.
    noise: { files: 100, bytes: 96 * mib },
  }],
  ['marks of preflights', /^data\/repository\/probes\/mark-/, byDesign('one hour', { files: 3.5 })],
  ['parts of points', /^data\/repository\/.*\/data\//,
    { ...byDesign('unused ones are deleted once a day', { files: 16, bytes: mib }), fills: true }],
  ['repository', /^data\/repository\//, { noise: { files: 180, bytes: 2 * mib }, fills: true }],
  ['logs of services', /^data\/logs\//,
    byDesign('the journal\'s limit, or two parts of 32 MiB', { bytes: 256 * kib })],
  ['temporary files', /^data\/tmp\//],
  ['runtime directory', /^runtime\//],
  ['guest memory', /^memory\//],
  ['other files', /^/],
];

export const placeNames: readonly string[] = places.map(([name]) => name);
export const placeOf = (path: string): string => places.find(([, paths]) => paths.test(path))![0];

/** Of a place or a process. */
export const expectationOf = (who: string): Expectation =>
  (/^temporal\/temporal(-server)?$/.test(who)
    ? { ...byDesign('a cache of 8,192 workflows; 1 GiB here', { memoryBytes: 8 * mib }),
      ceiling: { memoryBytes: gib } }
    : places.find(([name]) => name === who)?.[2] ?? {});
