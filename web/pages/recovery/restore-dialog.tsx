/** Restores one point, as a copy or in place. */
import { useState } from 'preact/hooks';
import type { RestoreOutcome } from '../../../contracts/recovery/restore.ts';
import { timeText } from '../../format.ts';
import { perform, useMay, type Item } from '../../operations.ts';
import { Close, Dialog, Field, useSubmit } from '../../parts/actions.tsx';
import { Problem, VmLink } from '../../parts/layout.tsx';
import { Running } from '../../parts/operation-form.tsx';
import type { Operation } from '../../resources.ts';

export type Point = Item<'listPoints'>;
export const idOf = ({ branch, sequence }: Point): string => `${branch}/${sequence}`;

const ways = { copy: 'As a copy', replace: 'In place' } as const;
type Way = keyof typeof ways;

const Restored = ({ outcome, way }: { outcome: RestoreOutcome; way: Way }) => (
  <div class="fields" role="status">
    <p><VmLink vm={outcome.vm} /> runs on {outcome.host}. Its disks fill while it runs.</p>
    {way === 'copy' && <p>It is disconnected from the network until you connect it.</p>}
    {outcome.undoPoint
      && <p>To go back, restore the point of {timeText(outcome.undoPoint.takenAtMs)}.</p>}
  </div>
);

const Explained = ({ vm, way, point }: { vm: string; way: Way; point: Point }) => (
  <>
    {way === 'copy' ? (
      <Field label="Name of the copy" name="as" value={`${vm.slice(0, 31)}-restored`} isRequired
        help={`It boots disconnected, with new MAC addresses. ${vm} is not touched.`} />
    ) : (
      <>
        <p class="problem warn">This shuts {vm} down and boots it without the writes after this
          point. Its present disks are kept for 7 days.</p>
        <Field label="Time to shut down, before it is powered off" name="grace" hint="60s" />
      </>
    )}
    {point.excludedDisks && <p>These disks will be blank: {point.excludedDisks.join(', ')}.</p>}
  </>
);

export function RestoreDialog({ vm, point, canReplace, onClose }: {
  vm: string; point: Point; canReplace: boolean; onClose: () => void;
}) {
  // A copy belongs to no project, so it needs a role in the cluster.
  const canCopy = useMay()('restoreVm');
  const [way, setWay] = useState<Way>(canCopy ? 'copy' : 'replace');
  const [operation, setOperation] = useState<Operation>();
  const { isBusy, failure, onSubmit } = useSubmit(async ({ as, grace }) => {
    const replace = way === 'replace';
    setOperation(await perform('restoreVm', {
      vm, as, replace, restart: replace, grace, point: idOf(point), from: point.repository,
      earlierVm: point.earlierVm,
    }, setOperation));
  });
  const outcome = operation?.result as RestoreOutcome | undefined;
  return (
    <Dialog title={`Restore ${vm} to ${timeText(point.capturedAtMs)}`} onClose={onClose}>
      <form onSubmit={onSubmit}>
        {!outcome && canCopy && canReplace && (
          <div class="bar" role="radiogroup" aria-label="Restore">
            {Object.entries(ways).map(([one, label]) => (
              <label>
                <input type="radio" name="way" checked={one === way} disabled={isBusy}
                  onChange={() => setWay(one as Way)} />
                {label}
              </label>
            ))}
          </div>
        )}
        {outcome ? <Restored {...{ outcome, way }} /> : <Explained {...{ vm, way, point }} />}
        {isBusy && <Running operation={operation} />}
        <Problem failure={failure} />
        <div class="actions">
          <Close>Close</Close>
          {!outcome && (
            <button class={way === 'copy' ? 'primary' : 'primary danger'} aria-busy={isBusy}>
              Restore
            </button>
          )}
        </div>
      </form>
    </Dialog>
  );
}
