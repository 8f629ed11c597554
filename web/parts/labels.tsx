/** The labels of a VM or a host, and the form that changes them. */
import { useState } from 'preact/hooks';
import { readLabels, type Labels } from '../form-text.ts';
import { Field, type Fields } from './actions.tsx';
import { OperationAction } from './operation-form.tsx';

export const labelsText = (labels: Labels = {}): string =>
  Object.entries(labels).map(([key, value]) => `${key}=${value}`).join(' ');

export const LabelsField = ({ value }: { value?: string }) =>
  <Field label="Labels" name="labels" value={value} help="Such as tier=db team=shop" />;

/** Only the user's own changes are sent, so that those of others since the opening stay. */
function EditedLabels({ labels }: { labels: Labels }) {
  const [before] = useState(labelsText(labels));
  return <><LabelsField value={before} /><input type="hidden" name="before" value={before} /></>;
}

export function LabelsAction(
  { of, labels = {} }: { of: { vm: string } | { host: string }; labels: Labels | undefined },
) {
  const given = (form: Fields) => {
    const [before, after] = [readLabels(form['before']), readLabels(form['labels'])];
    return {
      ...of, remove: Object.keys(before).filter((key) => !Object.hasOwn(after, key)),
      set: Object.fromEntries(Object.entries(after).filter(([key, one]) => before[key] !== one)),
    };
  };
  return (
    <OperationAction id={'vm' in of ? 'labelVm' : 'labelHost'} label="Set labels" given={given}
      title={`Labels of ${'vm' in of ? of.vm : of.host}`}>
      <EditedLabels labels={labels} />
    </OperationAction>
  );
}
