/** Buttons that change the cluster, with their pending and error states. */
import type { ComponentChildren } from 'preact';
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { failureOf } from '../api.ts';
import type { Failure } from '../resources.ts';
import { Problem, type Parent } from './layout.tsx';

/** The fields of a form that are not empty. */
export type Fields = Record<string, string>;

export const fieldsOf = (form: HTMLFormElement): Fields => Object.fromEntries(
  [...new FormData(form)].map(([name, value]) => [name, String(value).trim()])
    .filter(([, value]) => value !== ''));

export function useSubmit(run: (fields: Fields) => Promise<unknown>) {
  const [{ isBusy = false, failure }, setState] =
    useState<{ isBusy?: boolean; failure?: Failure }>({});
  const submit = (fields: Fields = {}): void => {
    if (isBusy) return;
    setState({ isBusy: true });
    run(fields).then(() => setState({}), (error) => setState({ failure: failureOf(error) }));
  };
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault();
    submit(fieldsOf(event.currentTarget as HTMLFormElement));
  };
  return { isBusy, failure, submit, onSubmit, dismiss: () => setState({}) };
}

export function Dialog(
  { title, onClose, children }: Parent & { title: string; onClose: () => void },
) {
  const [dialog, id] = [useRef<HTMLDialogElement>(null), useId()];
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog ref={dialog} aria-labelledby={id} onClose={onClose}>
      <h2 id={id}>{title}</h2>
      {children}
    </dialog>
  );
}

/** For work that ends with its dialog: Escape does nothing, and closing the tab asks first. */
export function useStayOpen(isBusy: boolean): void {
  useLayoutEffect(() => {
    if (!isBusy) return undefined;
    const left = new AbortController();
    addEventListener('beforeunload', (event) => event.preventDefault(), left);
    addEventListener('keydown', (event) => event.key === 'Escape' && event.preventDefault(), left);
    return () => left.abort();
  }, [isBusy]);
}

export const Close = ({ children }: Parent) => (
  <button type="button" onClick={({ currentTarget }) => currentTarget.closest('dialog')?.close()}>
    {children}
  </button>
);

interface ActionProps<Result = unknown> extends Parent {
  readonly label: string;
  readonly kind?: 'primary' | 'danger';
  /** Hides only the button: an action may change what is offered, and must still show its end. */
  readonly isOffered?: boolean;
  readonly run: (fields: Fields) => Promise<Result>;
}

/** Acts at once. */
export function Action({ label, kind, run, isOffered = true }: ActionProps) {
  const { isBusy, failure, submit, dismiss } = useSubmit(run);
  return (
    <>
      {isOffered
        && <button class={kind} aria-busy={isBusy} onClick={() => submit()}>{label}</button>}
      {failure && (
        <Dialog title={`${label} failed`} onClose={dismiss}>
          <Problem failure={failure} />
          <div class="actions"><Close>Close</Close></div>
        </Dialog>
      )}
    </>
  );
}

interface FormProps<Result> extends ActionProps<Result> {
  readonly title: string;
  /** Keeps the dialog open, with this in place of the form. */
  readonly result?: ((result: Result) => ComponentChildren) | undefined;
}

/** Asks first, in a dialog whose form holds the children. A refusal keeps what was entered. */
export function FormAction<Result>(
  { label, kind, title, run, result, children, isOffered = true }: FormProps<Result>,
) {
  const [isOpen, setOpen] = useState(false);
  const [shown, setShown] = useState<ComponentChildren>();
  const form = useRef<HTMLFormElement>(null);
  const { isBusy, failure, onSubmit, dismiss } = useSubmit(async (fields) => {
    const dialog = form.current?.closest('dialog');
    const answer = await run(fields);
    if (result === undefined) dialog?.close();
    else setShown(result(answer));
  });
  const onClose = (): void => {
    setOpen(false);
    setShown(undefined);
    dismiss();
  };
  return (
    <>
      {isOffered && (
        <button class={kind} aria-haspopup="dialog" onClick={() => setOpen(true)}>{label}…</button>
      )}
      {(isOpen || failure || shown) && (
        <Dialog title={title} onClose={onClose}>
          <form ref={form} onSubmit={onSubmit}>
            {shown ? <div class="fields" role="status">{shown}</div> : children}
            <Problem failure={failure} />
            <div class="actions">
              <Close>Close</Close>
              {!shown
                && <button class={`primary ${kind ?? ''}`} aria-busy={isBusy}>{label}</button>}
            </div>
          </form>
        </Dialog>
      )}
    </>
  );
}

interface Labelled {
  readonly label: string;
  readonly name: string;
  /** What it holds at first. */
  readonly value?: string | undefined;
}

export function Field({ label, name, value, hint, help, isRequired, type }: Labelled & {
  hint?: string; help?: string | undefined; isRequired?: boolean; type?: 'password';
}) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <input {...{ id, name }} {...(type && { type })} defaultValue={value} placeholder={hint}
        required={isRequired} autocomplete="off" aria-describedby={help && `${id}-help`} />
      {help && <small id={`${id}-help`}>{help}</small>}
    </div>
  );
}

export const Confirmation = ({ word }: { word: string }) =>
  <label>Type "{word}" to confirm<input required pattern={word} autocomplete="off" /></label>;

/** `blank` names the choice that leaves the field out. */
export function Choice({ label, name, value, of, blank, onChoose, textOf = String }: Labelled & {
  of: readonly string[]; blank?: string | undefined; onChoose?: (value: string) => void;
  textOf?: (value: string) => string;
}) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select {...{ id, name }} required={blank === undefined}
        onChange={({ currentTarget }) => onChoose?.(currentTarget.value)}>
        {blank && <option value="">{blank}</option>}
        {of.map((one) =>
          <option key={one} value={one} selected={one === value}>{textOf(one)}</option>)}
      </select>
    </div>
  );
}

export const Check = ({ label, name, isOn = false }: Labelled & { isOn?: boolean }) =>
  <label class="check"><input type="checkbox" name={name} defaultChecked={isOn} />{label}</label>;

/** For an operation that would replace what has that name. */
export function refuseTaken(name: string | undefined, all: readonly { name: string }[] = []): void {
  if (all.some((one) => one.name === name)) throw new Error(`${name} exists already`);
}

export const goTo = (link: string): void => { location.hash = link; };
