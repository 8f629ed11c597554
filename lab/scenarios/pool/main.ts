/** A pool behind HAProxy under wrk grows, loses a member, takes a new image and shrinks. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { probeAccelerator } from '../../../lib/kvm/accelerator.ts';
import { Lab } from '../../lab.ts';
import type { ScenarioContext, ScenarioResult } from '../scenario.ts';
import { composePoolStage, poolDnsName, webPool, webTemplate, type PoolStage } from './stage.ts';
import { readPage, startProxy, underLoad, type Requests } from './traffic.ts';

const sizes = { min: 2, max: 3 };

async function apply({ lab, novacron }: PoolStage, spec: object, more: object): Promise<void> {
  const path = join(lab.directories.data, 'web.yaml');
  writeFileSync(path, stringify([
    { kind: 'Template', name: webPool.template, ...spec },
    { kind: 'Pool', ...webPool, ...sizes, ...more },
  ]));
  await novacron('apply', path, '--restart');
}

async function play(stage: PoolStage, { tell }: ScenarioContext) {
  const { lab, seen } = stage;
  const phase = async (
    title: string, load: 'heavy' | 'light', work: () => Promise<unknown>,
  ): Promise<Requests> => {
    tell(title);
    const counts = await underLoad(lab, load, work);
    tell(`${counts.failed} of ${counts.requests} requests failed`);
    return counts;
  };
  const untilSize = (size: number) => stage.until('steady', (pool) => pool.size === size);
  const [v1, v2] = [await webTemplate(lab, 'v1'), await webTemplate(lab, 'v2')];
  await apply(stage, v1, { max: sizes.min, cpu: 60 });
  const { revision, load: idle } = await stage.until('steady', ({ load }) => load !== null);
  // Near that, because the guests share a few cores with the whole lab.
  const cpu = Math.ceil(2 * idle! + 1);
  tell(`without clients, a member uses ${idle} % of its CPU; the target is ${cpu} %`);
  await apply(stage, v1, { cpu });
  await startProxy(stage);
  const growing = await phase('wrk loads the pool', 'heavy', () => untilSize(sizes.max));
  const loss = await phase('the kernel of web-1 hangs', 'heavy', async () => {
    await stage.hang('web-1');
    await stage.until('steady', ({ replacedCount }) => replacedCount > 0);
  });
  const updating = await phase('the template gets a new image', 'heavy', async () => {
    await apply(stage, v2, { cpu });
    await stage.until('steady', (pool) => pool.revision !== revision && pool.size === sizes.max);
  });
  const shrinking = await phase('the load falls', 'light', async () => {
    // Only now, because on a busy machine even loaded guests get little CPU at times.
    await apply(stage, v2, { cpu, shrinkAfter: '20s' });
    await untilSize(sizes.min);
  });
  const { replacedCount, servingCount, members } = await stage.until('steady');
  const pages = await Promise.all(members.map(() => readPage(lab)));
  const planned = [growing, updating, shrinking];
  return {
    sizeMax: seen.sizeMax, sizeAtEnd: servingCount, replacedMembers: replacedCount,
    failedRequestsWhilePlanned: planned.reduce((sum, { failed }) => sum + failed, 0),
    requestsWhilePlanned: planned.reduce((sum, { requests }) => sum + requests, 0),
    failedRequestsAtLoss: loss.failed, vmCountMax: seen.vmCountMax,
    imageAtEnd: [...new Set(pages)].join(),
    addressesAtEnd: (await stage.dns.resolver().resolve4(poolDnsName)).length,
  };
}

export async function run(context: ScenarioContext): Promise<ScenarioResult> {
  const { accelerator } = await probeAccelerator();
  const lab = await Lab.raise({ hostCount: 2 });
  const leave = (): void => void lab.lower().finally(() => process.exit(130));
  process.once('SIGINT', leave).once('SIGTERM', leave);
  try {
    const stage = await composePoolStage(lab, accelerator, context.tell);
    context.tell(`two hosts (${accelerator}), an API server and BIND`);
    const seen = await play(stage, context).finally(() => stage.close());
    const isRight = seen.failedRequestsWhilePlanned === 0 && seen.requestsWhilePlanned > 0
      && seen.replacedMembers === 1 && seen.imageAtEnd === 'v2' && seen.sizeAtEnd === sizes.min
      && seen.addressesAtEnd === seen.sizeAtEnd;
    const result = { accelerator, ...seen };
    return { outcome: isRight ? 'completed' : 'failed', ...result };
  } finally {
    await lab.lower();
  }
}
