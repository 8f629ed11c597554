/** Finds and reads the files that `diff` and `apply` send. */
import { readdirSync, realpathSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { applyLimits, type TextFile } from '../../../contracts/apply/report.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { formatBytes } from '../../../contracts/units.ts';
import { absolutePath, readInputText } from '../../../lib/input-file.ts';

/** Whatever cannot be read is an error: a file that was skipped would be pruned. */
export function readFiles(paths: readonly string[], folder: string): TextFile[] {
  const [files, seen] = [[] as TextFile[], new Set<string>()];
  const { bytesMax, fileCountMax } = applyLimits;
  let bytes = 0;
  const add = (path: string, text: string): void => {
    bytes += Buffer.byteLength(text);
    if (files.push({ path, text }) <= fileCountMax && bytes <= bytesMax) return;
    throw new CodedError('input/invalid',
      `${path}: more than ${fileCountMax} files or ${formatBytes(bytesMax)} together`);
  };
  const visit = (path: string, isNamed: boolean): void => {
    const full = absolutePath(path, folder);
    const stats = statSync(full);
    if (!stats.isDirectory() && !isNamed && !/\.(ya?ml|json)$/i.test(path)) return;
    const real = stats.isFIFO() ? full : realpathSync(full);
    if (seen.has(real)) return;
    seen.add(real);
    if (!stats.isDirectory()) return add(path, readInputText(full, { bytesMax }));
    const names = readdirSync(full).filter((name) => !name.startsWith('.'));
    const count = files.length;
    for (const name of names.sort()) visit(join(path, name), false);
    // It may be a mount or a submodule that is missing. As an empty file, it prevents pruning.
    if (names.length === 0 || (isNamed && files.length === count)) add(path, '');
  };
  for (const path of paths) {
    const bytesBefore = bytes;
    try {
      if (path === '-') add('(input)', readInputText('/dev/stdin', { bytesMax }));
      else visit(path, true);
    } catch (error) {
      if (error instanceof CodedError) throw error;
      const { path: at = path, message } = error as NodeJS.ErrnoException;
      throw new CodedError('input/invalid', `${at}: cannot be read (${message.split(',')[0]})`);
    }
    if (bytes === bytesBefore && (path === '-' || statSync(absolutePath(path, folder)).isFIFO())) {
      throw new CodedError('input/invalid', `${path}: the input is empty; has its command failed?`);
    }
  }
  return files;
}
