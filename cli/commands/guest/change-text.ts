/** Reads the arguments of `novacron vm edit`. */
import { CodedError } from '../../../contracts/failures.ts';
import { isTooDeep, tooDeep } from '../../../contracts/input/nesting.ts';
import { composeYaml, expandedBytes } from '../../../lib/input-file.ts';

type Warn = (warnings: string[]) => void;
const shownLengthMax = 200;

/** Less strict than a file: release 0.2.0 accepts leading zeros and unknown tags here. */
function yamlValue(text: string, warn?: Warn): unknown {
  const [document, second] = composeYaml(text, { logLevel: 'error' });
  const { errors: [first], warnings, contents } = document!;
  if (first) throw new Error(`${first.message} at character ${first.pos[0] + 1} of the value`);
  if (second) throw new Error('only one YAML document is allowed');
  if (warnings.length > 0) warn?.(warnings.map(({ message }) => message));
  expandedBytes(contents);
  const value: unknown = document!.toJS({ maxAliasCount: -1 });
  if (isTooDeep(value)) throw new Error(tooDeep);
  return value;
}

/** `FIELD=VALUE`. Lists and groups are YAML; an empty value removes the field. */
export function changeOf(text: string, warn?: Warn): [string, unknown] {
  const [, path, value = ''] = /^([^=]+)=(.*)$/s.exec(text) ?? [];
  try {
    if (path === undefined) throw new Error('write FIELD=VALUE, e.g. memory=4G');
    return [path, /^([[{]|(true|false|null|)$)/.test(value) ? yamlValue(value, warn) : value];
  } catch (error) {
    const shown = text.length > shownLengthMax ? `${text.slice(0, shownLengthMax)}…` : text;
    throw new CodedError(
      'input/invalid', `${shown}: ${(error as Error).message.split('\n')[0]}`, error);
  }
}
