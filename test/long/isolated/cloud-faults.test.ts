/** Whatever is lost on the way, an adapter makes one VM with equal bytes and leaves nothing. */
import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { runConformance } from '../../../cloud-adapters/conformance.ts';
import type { CloudAdapter, WriteProgress, WriteRequest } from '../../../contracts/cloud/adapter.ts';
import { cloudProviders } from '../../../contracts/cloud/config.ts';
import { cloudTraits } from '../../../contracts/cloud/traits.ts';
import { mib } from '../../../contracts/units.ts';
import { readAt } from '../../../lab/cloud/disk-files.ts';
import type { CloudFaults, RequestFault, WireRequest } from '../../../lab/cloud/test-cloud.ts';
import { cloudStage } from '../../support/cloud-stage.ts';

/** Returns true the first time that it sees a request that changes something. */
function newChangeFinder(): (operation: string, request: WireRequest) => boolean {
  const seen = new Set<string>();
  return (operation, { method, url, headers, body }) => {
    if (/GET|HEAD/.test(method) || /^(Describe|Get|testIam)|retrieve/.test(operation)) return false;
    // AWS's preflight probes change nothing, and carry a new token each time.
    if (/DryRun|snap-0{17}/.test(url.href + body.toString('latin1', 0, 2000))) return false;
    // GCP's request ids and fingerprints differ between two calls for the same change.
    const identity = createHash('sha1')
      .update(`${operation} ${url.href.replace(/requestId=[\w-]+/, '')} ${headers['x-ms-range']}`)
      .update(operation === 'instances.setTags' ? '' : body).digest('hex');
    return !seen.has(identity) && Boolean(seen.add(identity));
  };
}

/** An adapter that repeats each call that `kill` ends, as Temporal does when a worker dies. */
function killable(adapter: CloudAdapter): { adapter: CloudAdapter; kill(): void } {
  let worker = new AbortController();
  const repeated = (name: string) => async (...args: unknown[]): Promise<unknown> => {
    let resume: WriteProgress | undefined;
    const onProgress = (progress: WriteProgress) => { resume = progress; };
    for (;;) {
      const { signal } = worker;
      try {
        return await (adapter.withSignal(signal) as any)[name](
          ...name === 'write' ? [{ ...args[0] as WriteRequest, resume, onProgress }] : args);
      } catch (error) {
        if (!signal.aborted) throw error;
      }
    }
  };
  const methods = Object.keys(adapter).filter((name) => !['provider', 'withSignal', 'open', 'probes'].includes(name));
  const proxy: CloudAdapter = {
    ...adapter, ...Object.fromEntries(methods.map((name) => [name, repeated(name)])), withSignal: () => proxy,
  };
  return { adapter: proxy, kill: () => { worker.abort(); worker = new AbortController(); } };
}

async function expectConformance(
  { cloud, instanceType }: Awaited<ReturnType<typeof cloudStage>>, adapter: CloudAdapter,
  onRequest: CloudFaults['onRequest'],
): Promise<void> {
  const everRan = new Set<string>();
  let [runningMax, faults] = [0, 0];
  cloud.faults.onRequest = async (operation, request) => {
    for (const vm of cloud.runningVms()) everRan.add(vm);
    runningMax = Math.max(runningMax, cloud.runningVms().length);
    const fault = await onRequest(operation, request);
    if (fault !== undefined) faults += 1;
    return fault;
  };
  const { steps } = await runConformance(adapter, { run: 'faults', instanceType });
  expect(steps.filter(({ passed }) => !passed)).toEqual([]);
  // The suite launches two VMs, one after the other.
  expect({ vms: everRan.size, runningMax, left: cloud.leftovers() }).toEqual({ vms: 2, runningMax: 1, left: [] });
  expect(faults).toBeGreaterThan(40);
}

describe.each(cloudProviders)('%s', (provider) => {
  it('survives a refusal and a lost answer of every call, and a lost answer of every change', async () => {
    const stage = await cloudStage(provider);
    stage.cloud.faults.lagMs = 30;
    const isNewChange = newChangeFinder();
    const refusals = ['throttle', 'server-error', 'lose-request'] as const;
    const plans = new Map<string, RequestFault[]>();
    await expectConformance(stage, stage.adapter, (operation, request) => {
      const plan = plans.get(operation) ?? [refusals[plans.size % 3] as RequestFault, 'lose-answer'];
      plans.set(operation, plan);
      return plan.shift() ?? (isNewChange(operation, request) ? 'lose-answer' : undefined);
    });
  });

  it('survives the end of its worker after every change', async () => {
    const stage = await cloudStage(provider);
    stage.cloud.faults.lagMs = 30;
    const isNewChange = newChangeFinder();
    const { adapter, kill } = killable(stage.adapter);
    await expectConformance(stage, adapter, (operation, request) => {
      if (!isNewChange(operation, request)) return undefined;
      kill();
      return 'lose-answer';
    });
  });

  it('resumes an upload, sends at most 10 % again, and ends with equal bytes', async () => {
    const { cloud, adapter, instanceType } = await cloudStage(provider, { boots: false });
    const [key, sizeBytes] = [{ run: 'resume', name: 'disk' }, 192 * mib];
    const contentAt = (offset: number) => Buffer.alloc(mib / 2, `${offset},`);
    const source = {
      sizeBytes, ranges: () => [{ offset: 0, length: sizeBytes }],
      read: async (offset: number, length: number) => {
        return Buffer.concat(Array.from({ length: length / (mib / 2) }, (_, at) => contentAt(offset + at * mib / 2)));
      },
    };
    const worker = new AbortController();
    let resume: WriteProgress | undefined;
    await expect(adapter.withSignal(worker.signal).write({
      key, source,
      onProgress: (progress) => {
        if (!worker.signal.aborted) resume = progress;
        if (progress.offset >= sizeBytes / 2) worker.abort();
      },
    })).rejects.toMatchObject({ name: 'AbortError' });
    const disks = [await adapter.write({ key, source, resume })];
    const puts = cloud.requests.filter((name) => /^(PutSnapshotBlock|PutPage|objects\.insert)$/.test(name)).length;
    // Azure's footer, and GCP's marker (twice), manifest and its two pages, are not blocks of the disk.
    const blocks = puts - { aws: 0, azure: 1, gcp: 5 }[provider];
    const putBytes = provider === 'gcp' ? mib : cloudTraits[provider].blockBytes;
    expect(blocks * putBytes / sizeBytes).toBeLessThanOrEqual(1.1);
    const { id } = await adapter.launch(await adapter.prepare({ key, instanceType, firmware: 'bios', disks }));
    const [file = ''] = cloud.diskFiles(id);
    for (let offset = 0; offset < sizeBytes; offset += mib / 2) {
      expect(readAt(file, offset, mib / 2).equals(contentAt(offset)), `at ${offset}`).toBe(true);
    }
  });
});
