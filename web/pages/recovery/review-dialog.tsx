/** A dialog that shows what an action would lose before it acts. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { Close, Dialog, useSubmit, type Fields } from '../../parts/actions.tsx';
import { Problem, type Parent } from '../../parts/layout.tsx';

export interface Review {
  readonly shown: ComponentChildren;
  /** Acts on exactly what was shown, and returns the result. Absent if nothing can be done. */
  readonly confirm?: (() => Promise<ComponentChildren>) | undefined;
}

type Step = { readonly name: 'asking' } | ({ readonly name: 'reviewing' | 'done' } & Review);

export function ReviewDialog({ title, label, review, onClose, children }: Parent & {
  title: string; label: string; review: (fields: Fields) => Promise<Review>; onClose: () => void;
}) {
  const [step, setStep] = useState<Step>({ name: 'asking' });
  const confirm = step.name === 'reviewing' ? step.confirm : undefined;
  const { isBusy, failure, onSubmit } = useSubmit(async (fields) => setStep(confirm
    ? { name: 'done', shown: await confirm() } : { name: 'reviewing', ...await review(fields) }));
  return (
    <Dialog title={title} onClose={onClose}>
      <form onSubmit={onSubmit} onInput={() => setStep({ name: 'asking' })}>
        {step.name !== 'done' && <div class="fields" inert={isBusy}>{children}</div>}
        <div class="fields" role="status">{step.name !== 'asking' && step.shown}</div>
        {isBusy && <progress aria-label="Progress" />}
        <Problem failure={failure} />
        <div class="actions">
          <Close>Close</Close>
          {/* The key drops the focus, so that a second Enter does not confirm unread. */}
          {step.name !== 'done' && (
            <button key={step.name} class={confirm ? 'primary danger' : 'primary'}
              aria-busy={isBusy}>{confirm ? label : 'Review'}</button>
          )}
        </div>
      </form>
    </Dialog>
  );
}
