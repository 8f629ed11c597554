/** The labels of a VM or a host, and the form that changes them. */
import { Field, type Fields } from './actions.tsx';
import { OperationAction } from './operation-form.tsx';

type Labels = Readonly<Record<string, string>>;

export const labelsText = (labels: Labels = {}): string =>
  Object.entries(labels).map(([key, value]) => `${key}=${value}`).join(' ');

export const readLabels = (text = ''): Labels =>
  Object.fromEntries(text.split(/[\s,]+/).filter(Boolean).map((pair) => {
    const [, key, value] = /^([^=]+)=(.+)$/.exec(pair) ?? [];
    if (key === undefined) throw new Error(`Write ${pair} as key=value, such as tier=db`);
    return [key, value!];
  }));

export const LabelsField = ({ value }: { value?: string }) =>
  <Field label="Labels" name="labels" value={value} help="Such as tier=db team=shop" />;

export function LabelsAction(
  { of, labels = {} }: { of: { vm: string } | { host: string }; labels: Labels | undefined },
) {
  const given = (form: Fields) => {
    const set = readLabels(form['labels']);
    return { ...of, set, remove: Object.keys(labels).filter((key) => !Object.hasOwn(set, key)) };
  };
  return (
    <OperationAction id={'vm' in of ? 'labelVm' : 'labelHost'} label="Set labels" given={given}
      title={`Labels of ${'vm' in of ? of.vm : of.host}`}>
      <LabelsField value={labelsText(labels)} />
    </OperationAction>
  );
}
