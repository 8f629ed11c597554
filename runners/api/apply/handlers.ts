/** Serves `export`, `diff`, `apply` and `drift`. */
import { readCluster, roleRecord, type Cluster } from '../../../client/apply/cluster.ts';
import { Comparison, expand } from '../../../client/apply/comparison.ts';
import { parseDocuments, refuseProblems, repeatsIn } from '../../../client/apply/documents.ts';
import { exportCluster } from '../../../client/apply/export.ts';
import { changeRecord } from '../../../client/incidents/records.ts';
import {
  applyFiles, diffFiles, downloadImage, exportFiles, forgetApplied, getDrift,
} from '../../../client/operations/apply/apply.ts';
import { isStuck, type ApplyReport } from '../../../contracts/apply/report.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { serve, type Handler } from '../defined.ts';
import type { Call, Operation } from '../operation.ts';
import { findDrift, withDrift } from './drift.ts';
import { storeApplied } from './records.ts';
import { Round } from './round.ts';
import { denialFor, type RowOf } from './steps.ts';

type Input = ReturnType<typeof applyFiles.read>;

const clusterOf = (call: Call): Promise<Cluster> =>
  readCluster(call, () => call.services.state.templates.latest());

/** Changes nothing. Failure: input/invalid. */
async function readRequest(call: Call, rowOf: RowOf, { files, role, ...consents }: Input) {
  const parsed = await parseDocuments(files);
  refuseProblems(parsed.problems);
  if (parsed.documents.length === 0) {
    throw new CodedError('input/invalid', 'the files have no document');
  }
  if (consents.prune && consents.set === undefined) {
    throw new CodedError('input/invalid', 'pruning needs the name of the set: add --set NAME');
  }
  if (consents.untracked && consents.set !== undefined) {
    throw new CodedError('input/invalid', 'a set tracks its objects: leave out --untracked');
  }
  // A failed generator leaves an empty file, and its objects would be deleted.
  const used = new Set(parsed.documents.map(({ file }) => file));
  refuseProblems(files.filter(({ path }) => consents.prune && !used.has(path)).map(({ path }) =>
    ({ file: path, line: 1, message: 'it has no document; to prune, remove it first' })));
  const [stored, warnings] = [await clusterOf(call), new Set(parsed.warnings)];
  const cluster: Cluster = {
    ...stored, role: role ?? stored.role, warn: (more) => more.forEach((one) => warnings.add(one)),
  };
  const documents = await expand(parsed.documents, cluster);
  refuseProblems(repeatsIn(documents));
  const terms = { ...consents, denial: denialFor(call, rowOf) };
  return { call, rowOf, cluster, documents, terms, warnings, storedRole: stored.role };
}

async function diff(call: Call, rowOf: RowOf, input: Input): Promise<ApplyReport> {
  const { cluster, documents, terms, warnings } = await readRequest(call, rowOf, input);
  const { changes, unchangedCount } = await new Comparison(cluster, documents, terms).compareAll();
  return {
    state: changes.some(isStuck) ? 'incomplete'
      : changes.some(({ state }) => state === 'planned') ? 'planned' : 'unchanged',
    changes: await withDrift(changes, cluster, call.services.drift.authors, terms.denial),
    unchangedCount, warnings: [...warnings],
  };
}

async function apply(call: Call, rowOf: RowOf, input: Input): Promise<ApplyReport> {
  const request = await readRequest(call, rowOf, input);
  const round = new Round(request, input.resume);
  if (input.role !== undefined && input.role !== request.storedRole) {
    if (request.terms.denial('forgetApplied', {}) !== null) {
      throw new CodedError('api/forbidden', 'only an admin may change the role of the site');
    }
    await changeRecord(await call.backend.ledger(), roleRecord, () => input.role);
  }
  const report = await round.run();
  call.trail.note({ detail: [input.set ?? [], report.state].flat().join(': ') });
  if (report.state !== 'running') call.services.drift.dueAtMs = 0;
  return { ...report, warnings: [...request.warnings] };
}

/** `table` is read on use, because these handlers are part of it. */
export function applyHandlers(table: () => readonly Operation[]): readonly Handler[] {
  const rowOf: RowOf = (id) => table().find((row) => row.id === id)!;
  return [
    serve(exportFiles, async (call, { kind }) =>
      exportCluster(await clusterOf(call), denialFor(call, rowOf), kind)),
    serve(diffFiles, (call, input) => diff(call, rowOf, input)),
    serve(applyFiles, (call, input) => apply(call, rowOf, input)),
    serve(getDrift, async (call) =>
      findDrift(await clusterOf(call), call.services.drift.authors, denialFor(call, rowOf))),
    serve(forgetApplied, async (call, { target }) => {
      const cluster = await clusterOf(call);
      const records = [...cluster.applied].filter(([key, { set }]) => [key, set].includes(target));
      await storeApplied(cluster, records.map(([key]) => [key, null]));
      call.services.drift.dueAtMs = 0;
      return { changed: records.length > 0 };
    }),
    serve(downloadImage, (call, input) => call.services.imageDownloads.follow(call, input)),
  ];
}
