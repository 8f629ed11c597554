/** Buttons and forms that follow an operation's definition, for users who may call it. */
import { createContext, type ComponentChildren } from 'preact';
import { useContext, useState } from 'preact/hooks';
import type { FormField } from '../../contracts/api/catalog.ts';
import type { CreateProgress } from '../../contracts/vm-lifecycle.ts';
import { readers } from '../form-text.ts';
import { sentenceText } from '../format.ts';
import { call, entryOf, perform, useMay, type Answer, type Id, type Input } from '../operations.ts';
import type { Operation } from '../resources.ts';
import { Action, Check, Choice, Field, FormAction, type Fields } from './actions.tsx';
import type { Parent } from './layout.tsx';

/** The project of the VM that the page shows, whose roles count too. */
export const Project = createContext<string | undefined>(undefined);

/** A field's label, or that with what replaces the definition's choices, help and default. */
type Question = string | {
  readonly label: string; readonly of?: readonly string[] | undefined; readonly blank?: string;
  readonly help?: string; readonly value?: string | undefined; readonly isRequired?: boolean;
  readonly type?: 'password';
};
export type Questions<One extends Id> = { readonly [Name in keyof Input<One>]?: Question | false };

function Asked({ name, field, question }: { name: string; field: FormField; question: Question }) {
  const { label, of = field.choices, blank, help = field.help, isRequired = field.isRequired,
    ...rest } = typeof question === 'string' ? { label: question } : question;
  if (field.kind === 'switch') return <Check {...{ label, name }} isOn={field.fallback === true} />;
  const hint = String(field.fallback ?? '');
  const shared = { label, name, ...rest };
  if (of === undefined) {
    return <Field {...{ ...shared, hint, isRequired }} help={help && sentenceText(help)} />;
  }
  const fallback = hint === '' ? 'Default' : `Default (${hint})`;
  return <Choice {...shared} of={of} blank={isRequired ? undefined : blank ?? fallback} />;
}

export const OperationFields = <One extends Id>({ id, ask }: { id: One; ask: Questions<One> }) => (
  <>
    {Object.entries(ask as Record<string, Question | false>).map(([name, question]) => question
      && <Asked key={name} {...{ name, question }} field={entryOf(id).fields[name] ?? inPath} />)}
  </>
);

const inPath: FormField = { kind: 'text', isRequired: true };

/** A form's fields in the operation's types. Those that it does not define are left out. */
export function inputOf<One extends Id>(id: One, form: Fields, asked: object = {}): Input<One> {
  const { fields, route } = entryOf(id);
  const switchedOff = Object.entries(asked)
    .filter(([name, question]) => question && fields[name]?.fallback === true)
    .map(([name]) => [name, false]);
  return Object.fromEntries([...switchedOff, ...Object.entries(form)
    .filter(([name]) => name in fields || route.includes(`{${name}}`))
    .map(([name, text]) => [name, readers[(fields[name] ?? inPath).kind](text)])]);
}

export const More = ({ children }: Parent) =>
  <details><summary>More options</summary><div class="fields">{children}</div></details>;

/** A creation reports the disk that it copies, or the image that it fetches. */
export function Progress({ operation }: { operation: Operation }) {
  const { disk, fetching, encrypting, isReconnecting, percent = operation.percent } =
    { ...operation.progress } as Partial<CreateProgress & { isReconnecting: true }>;
  const step = isReconnecting ? 'Reconnecting'
    : fetching ? `Fetching ${fetching}`
      : disk ? `${encrypting ? 'Encrypting' : 'Copying'} ${disk}` : 'Working';
  return (
    <div class="field whole">
      <progress aria-label="Progress" max={100} value={percent} />
      <small>{step}{percent === undefined ? '…' : `: ${Math.floor(percent)} %`}</small>
    </div>
  );
}

export const Running = ({ operation }: { operation: Operation | undefined }) => operation && (
  <div class="fields" role="status">
    <Progress operation={operation} />
    <small>It goes on if you close this window, and is listed under Tasks.</small>
  </div>
);

interface Props<One extends Id> extends Parent {
  readonly id: One;
  readonly label: string;
  readonly kind?: 'primary' | 'danger';
  readonly isOffered?: boolean;
  /** Opens a dialog with this title first. */
  readonly title?: string;
  /** The input that is not asked for, or that is made from the form's text. */
  readonly given?: Partial<Input<One>> | ((form: Fields) => Partial<Input<One>>);
  readonly ask?: Questions<One>;
  readonly more?: Questions<One>;
  /** Takes over a long operation once it has started, in place of waiting for its end. */
  readonly onStart?: (operation: Answer<One>) => void;
  readonly onDone?: (answer: Answer<One>, input: Input<One>) => void;
  /** Keeps the dialog open, with this in place of the form. */
  readonly result?: (answer: Answer<One>) => ComponentChildren;
}

export function OperationAction<One extends Id>(props: Props<One>) {
  const { id, title, given, ask, more, onStart, onDone, result, children, ...button } = props;
  const [running, setRunning] = useState<Operation>();
  if (!useMay()(id, useContext(Project))) return null;
  const run = async (form: Fields): Promise<Answer<One>> => {
    const input = {
      ...inputOf(id, form, { ...ask, ...more }),
      ...(typeof given === 'function' ? given(form) : given),
    };
    const page = location.hash;
    const answer = await (onStart ? call(id, input)
      : perform(id, input, setRunning).finally(() => setRunning(undefined)));
    // A user who has gone on to another page is not taken away from it.
    if (location.hash === page) (onStart ?? onDone)?.(answer, input);
    return answer;
  };
  return title === undefined ? <Action {...button} run={run} /> : (
    <FormAction {...{ ...button, title, run, result }}>
      {children}
      {ask && <OperationFields {...{ id, ask }} />}
      {more && <More><OperationFields id={id} ask={more} /></More>}
      <Running operation={running} />
    </FormAction>
  );
}
