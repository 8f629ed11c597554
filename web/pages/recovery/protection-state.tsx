/** The state of one VM's protection, on that VM's page. */
import { spanText } from '../../format.ts';
import { useRead } from '../../operations.ts';
import { Badge, Problem } from '../../parts/layout.tsx';
import type { Protection, Vm } from '../../resources.ts';

/** Undefined while it loads, and for a VM that is not protected. */
export const useProtection = (vm: Vm | undefined): Protection | undefined =>
  useRead('listProtections', vm?.repository ? { vm: vm.vm } : null, 5_000).data?.[0];

export const ProtectionBadge = ({ of: { missed, recoveryRisk, state } }: { of: Protection }) =>
  <Badge state={missed ? 'missed' : recoveryRisk ? 'at-risk' : state} />;

export const ProtectionState = (
  { repository, of }: { repository: string; of: Protection | undefined },
) => (
  <>
    <a href={of ? `#/vms/${of.vm}/backups` : '#/protection'}>{repository}</a>{' '}
    {of && <ProtectionBadge of={of} />}
  </>
);

export function ProtectionProblem({ of }: { of: Protection | undefined }) {
  if (!of?.missed) return <Problem failure={of?.failure ?? of?.recoveryRisk} />;
  const { vm, rpoMs, lagMs, missed, failure } = of;
  const risk = lagMs === null ? 'It has no current recovery point.'
    : `If its host fails now, the writes of the last ${spanText(lagMs)} are lost.`;
  return (
    <Problem failure={{
      code: failure?.code ?? '', message: `${vm} misses its RPO of ${spanText(rpoMs)}`,
      detail: failure?.detail ?? missed.reason, remedy: `${risk} ${failure?.remedy ?? ''}`,
    }} />
  );
}
