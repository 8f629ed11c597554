/** Reads the configuration file of a program in this folder. */
import { readFileSync } from 'node:fs';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';

/** Parses the file named by `--config FILE`. Throws `input/invalid`, listing each wrong field. */
export function readConfig<S extends z.ZodType>(schema: S): z.infer<S> {
  const flag = process.argv.indexOf('--config');
  const path = flag < 0 ? undefined : process.argv[flag + 1];
  if (path === undefined) throw new CodedError('input/invalid', 'no configuration: --config FILE');
  const parsed = schema.safeParse(JSON.parse(readFileSync(path, 'utf8')));
  if (parsed.success) return parsed.data;
  throw new CodedError('input/invalid', `${path}: ${z.prettifyError(parsed.error)}`);
}
