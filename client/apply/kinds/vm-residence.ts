/**
 * Whether a VM lives elsewhere, so that creating or starting it here would make a second copy.
 * A repository that cannot be read never counts as a no.
 */
import { revertVmType } from '../../../contracts/guest/snapshot.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { handOverVmsType, recoverVmsType } from '../../../contracts/recovery/recovery.ts';
import { currentBranch, deletedSuccessor } from '../../../contracts/recovery/repository.ts';
import { restoreVmType } from '../../../contracts/recovery/restore.ts';
import { failbackSiteType } from '../../../contracts/sites/failback.ts';
import type { Repository } from '../../../lib/repository/repository.ts';
import { followRenewals } from '../../../lib/repository/succession.ts';
import { failureOfError } from '../../failure-of-error.ts';
import { openRepository, readRepositories } from '../../recovery/repositories.ts';
import type { Cluster } from '../cluster.ts';
import type { Hold } from '../kind.ts';
import type { VmDocument } from './vm-document.ts';

const elsewhere = (reason: string): Hold => ({ state: 'elsewhere', reason });
const answerMsMax = 15_000;

export function residenceOf(entry: VmEntry): Hold | undefined {
  const { cloud, cloudMove, libvirt, ceded, owner } = entry;
  if (cloud !== undefined) return elsewhere(`it is in ${cloud.cloud}`);
  if (cloudMove !== undefined) return elsewhere('it is moving to or from a cloud');
  if (ceded !== undefined) return elsewhere(`this site has given it up: ${ceded}`);
  if (libvirt !== undefined) return elsewhere('libvirt manages it');
  return owner === null ? elsewhere('another site has it') : undefined;
}

async function askRepository(
  cluster: Cluster, name: string,
  ask: (store: Repository, vms: ReadonlySet<string>) => Promise<Hold | undefined>,
): Promise<Hold | undefined> {
  try {
    const opened = await cluster.once(`repository ${name}`, () => openRepository(cluster, name));
    const store = opened.withSignal(AbortSignal.timeout(answerMsMax));
    // Shared, so that a store that is down costs one timeout.
    const vms = await cluster.once(`VMs of ${name}`, async () => new Set(await store.listVms()));
    return await ask(store, vms);
  } catch (error) {
    const { code, detail } = failureOfError(error);
    return { state: 'blocked', reason: code === 'repository/unknown'
      ? `there is no repository ${name}; add it with \`novacron repository add\``
      : `the repository ${name} must tell whether it runs elsewhere, and failed: ${detail}` };
  }
}

/** For a VM that the ledger has here. Its host may not have noticed a recovery yet. */
export async function findRecovery(cluster: Cluster, entry: VmEntry): Promise<Hold | undefined> {
  const last = entry.protection ?? entry.formerProtection;
  const known = await cluster.once('repositories', () => readRepositories(cluster));
  if (last === undefined || !known.some(({ name }) => name === last.repository)) return undefined;
  return askRepository(cluster, last.repository, async (store, vms) => {
    if (!vms.has(last.id)) return undefined;
    const { seal } = await followRenewals(store, { vm: last.id, branch: last.branch });
    return seal === null || seal.successor === deletedSuccessor ? undefined
      : elsewhere(`it was recovered or handed over through ${last.repository}`);
  });
}

const transferTypes =
  [handOverVmsType, recoverVmsType, failbackSiteType, restoreVmType, revertVmType];

/** These keep a VM stopped on purpose, before the ledger or a repository shows why. */
export async function findTransfer(cluster: Cluster, entry: VmEntry): Promise<Hold | undefined> {
  const running = await cluster.once('transfers', async () => {
    const query =
      `ExecutionStatus = 'Running' AND WorkflowType IN ('${transferTypes.join("','")}')`;
    const ids: string[] = [];
    const { workflow } = await cluster.backend.temporal();
    for await (const run of workflow.list({ query })) ids.push(run.workflowId);
    return ids;
  });
  // Only these two have their VM in their id.
  const isMoving =
    running.some((id) => !/^re(store|vert)\//.test(id) || id.includes(`/${entry.vm}/`));
  if (!isMoving && (entry.recovery === undefined || entry.lastStarted > 0)) return undefined;
  return { state: 'blocked', reason: isMoving
    ? 'a handover, recovery or restore is running; apply again after it'
    : 'its recovery has not started it; repeat `novacron recover`' };
}

const findHistory = (cluster: Cluster, repository: string, vm: string): Promise<Hold | undefined> =>
  askRepository(cluster, repository, async (store, vms) => {
    const branch = currentBranch((vms.has(vm) ? await store.listBranches(vm) : [])
      .filter(({ seal }) => seal?.successor !== deletedSuccessor));
    if (branch === null) return undefined;
    const identity = cluster.applied.get(`VM/${vm}`)?.identity;
    const wasHere = identity !== undefined && branch.seal === null
      && branch.head.details?.['vmCreatedAtMs'] === identity;
    return !wasHere ? elsewhere(`${repository} has its points, so another site may run it`) : {
      state: 'blocked', reason: `it was deleted, and ${repository} has its points; use `
        + '`novacron restore`, or `novacron vm create` for new disks',
    };
  });

/** For a VM that the ledger lacks. */
export async function findOtherCopy(
  cluster: Cluster, { name, protection, recovery = [] }: VmDocument,
): Promise<Hold | undefined> {
  if (recovery.length > 0) {
    const { self } = await cluster.once('sites', async () => (await cluster.backend.site()).look());
    if (recovery.includes(self)) return elsewhere(`${self} is one of its recovery sites`);
  }
  const known = await cluster.once('repositories', () => readRepositories(cluster));
  const own = typeof protection === 'object' ? [protection.to] : [];
  for (const repository of new Set([...own, ...known.map((one) => one.name)])) {
    const hold = await findHistory(cluster, repository, name);
    if (hold !== undefined) return hold;
  }
  return undefined;
}
