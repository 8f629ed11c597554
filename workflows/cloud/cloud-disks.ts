/** Brings recovery points into a cloud: from the plan's standby, or else by a full upload. */
import {
  condition, defineSignal, getExternalWorkflowHandle, setHandler, workflowInfo,
} from '@temporalio/workflow';
import type { CopyCursor } from '../../contracts/cloud/activities.ts';
import type { DiskPoint } from '../../contracts/cloud/adapter.ts';
import type { CloudName } from '../../contracts/cloud/places.ts';
import type { CloudRun } from '../../contracts/cloud/runs.ts';
import { standbyMessages, standbyWorkflowId } from '../../contracts/cloud/standby.ts';
import type { StandbyLoan, StandbyVm } from '../../contracts/cloud/standby.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { FoundPoint, PointSource } from '../../contracts/recovery/restore.ts';
import { requireFit } from './move-guest.ts';
import { cloudSteps } from './steps.ts';

export const borrow = defineSignal<[StandbyLoan]>(standbyMessages.borrow);
export const endLoan = defineSignal<[string]>(standbyMessages.endLoan);
export const lent = defineSignal<[StandbyVm]>(standbyMessages.lent);

/** A borrower then uploads the disks itself. */
const lendingMsMax = 3_600_000;

export async function uploadPoint(
  target: CloudRun & { readonly round: number }, point: PointSource, parent: StandbyVm['current'],
): Promise<readonly DiskPoint[]> {
  for (let cursor: CopyCursor | null = null; ;) {
    const result = await cloudSteps.uploadDisks(
      { ...target, point, parent, cursor, bandwidthBytesPerSecond: 0, bytesBefore: 0 });
    if (result.isDone) return result.cursor.disks;
    cursor = result.cursor as CopyCursor;
  }
}

export class CloudDisks {
  /** The VMs that had no standby. */
  readonly uploaded = new Map<VmName, { readonly point: PointSource; readonly run: string }>();
  readonly #answers = new Map<VmName, StandbyVm>();
  readonly #cloud: CloudName;
  readonly #standby: ReturnType<typeof getExternalWorkflowHandle>;

  constructor(plan: string, cloud: CloudName) {
    this.#cloud = cloud;
    this.#standby = getExternalWorkflowHandle(standbyWorkflowId(plan, cloud));
    setHandler(lent, (row) => void this.#answers.set(row.vm, row));
  }

  async of(
    vm: VmName, { source, takenAtMs, spec }: FoundPoint, run: string,
  ): Promise<readonly DiskPoint[]> {
    const loan = { borrower: workflowInfo().workflowId, vm, point: { source, takenAtMs, spec } };
    this.#answers.delete(vm);
    if (await this.#standby.signal(borrow, loan).then(() => true, () => false)) {
      await condition(() => this.#answers.has(vm), lendingMsMax);
    }
    const answer = this.#answers.get(vm);
    if (answer?.failure === null && answer.current !== null) return answer.current.disks;
    return this.upload(vm, source, run);
  }

  /**
   * Uploads a prepared copy whole, because a standby follows only the VM's own points. The caller
   * records the copy with its run, and discards it.
   */
  async prepared(
    vm: VmName, { source, spec }: Pick<FoundPoint, 'source' | 'spec'>, run: string,
  ): Promise<readonly DiskPoint[]> {
    const { guest, point } = await cloudSteps.prepareCopy({ point: source, run });
    requireFit(guest, this.#cloud, spec);
    return this.upload(vm, point, run);
  }

  upload(vm: VmName, point: PointSource, run: string): Promise<readonly DiskPoint[]> {
    this.uploaded.set(vm, { point, run });
    return uploadPoint({ cloud: this.#cloud, run, round: Date.now() }, point, null);
  }

  /** Call it once the images are deleted. */
  async release(): Promise<void> {
    await this.#standby.signal(endLoan, workflowInfo().workflowId).catch(() => undefined);
    for (const { point: { repository, vm }, run } of this.uploaded.values()) {
      await cloudSteps.releasePoints({ repository, run, vm });
    }
  }
}
