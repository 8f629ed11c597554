/** Reads an OVA: a tar archive of an OVF descriptor, its manifest and its disks. */
import { createReadStream } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { dirname, isAbsolute, join, normalize } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { extract } from 'tar-stream';
import { CodedError } from '../../contracts/failures.ts';
import { requireTarSize } from '../../lib/tar-header.ts';
import { unreadable } from './readers/foreign-vm.ts';
import { writeWithinSpace } from './local-files.ts';

/** Descriptors with licence texts reach 1 MiB. */
export const descriptionBytesMax = 8 << 20;
export const descriptionLimit = `a description may have ${descriptionBytesMax >> 20} MiB`;
const memberCountMax = 1_000;
export const unpackAdvice = 'unpack the archive with `tar -xf`, and import its .ovf';

type Visit = (name: string, content: AsyncIterable<Buffer>, size: number) => Promise<boolean>;

/** Calls `visit` for each file until it returns true. Failure: input/invalid. */
async function walk(path: string, visit: Visit): Promise<void> {
  const [input, members] = [createReadStream(path, { highWaterMark: 1 << 20 }), extract()];
  input.on('error', (error) => members.destroy(error)).pipe(members as never);
  const seen = new Set<string>();
  try {
    for await (const member of members) {
      requireTarSize(member.header);
      const { type, size } = member.header;
      const name = normalize(member.header.name);
      if (isAbsolute(name) || name.split('/').includes('..')) {
        throw unreadable(`its member ${member.header.name} would lie outside the archive`);
      }
      if (seen.has(name)) throw unreadable(`it has the member ${name} twice`);
      if (seen.add(name).size > memberCountMax) {
        throw unreadable(`it has more than ${memberCountMax} members`);
      }
      // tar-stream has no name for GNU's sparse type, and would return a map as the content.
      const { pax } = member.header as { pax?: Record<string, string> | null };
      if (!type || Object.keys(pax ?? {}).some((key) => key.startsWith('GNU.sparse.'))) {
        throw unreadable(`its member ${pax?.['GNU.sparse.name'] ?? name} is a sparse or special `
          + `file; ${unpackAdvice}`);
      }
      if (type !== 'file' && type !== 'directory') {
        throw unreadable(`its member ${name} is a ${type}, not a plain file`);
      }
      if (type === 'file' && await visit(name, member as AsyncIterable<Buffer>, size)) return;
      member.resume();
    }
  } catch (error) {
    if (error instanceof CodedError || (error as Error).name === 'AbortError') throw error;
    throw unreadable(`the archive is cut off or damaged: ${(error as Error).message}`, error);
  } finally {
    input.destroy();
  }
}

/** Returns the descriptor and its name, reading no further than to it. */
export async function readOvaDescriptor(path: string): Promise<{ name: string; bytes: Buffer }> {
  const found: { name: string; bytes: Buffer }[] = [];
  await walk(path, async (name, content, size) => {
    // macOS adds a `._` file beside each member.
    if (!/\.ovf$/i.test(name) || /(^|\/)\._/.test(name)) return false;
    if (size > descriptionBytesMax) throw unreadable(`${name} is too large: ${descriptionLimit}`);
    return found.push({ name, bytes: await buffer(content) }) > 0;
  });
  if (found[0] === undefined) throw unreadable('the archive has no .ovf descriptor');
  return found[0];
}

export const unpackOva = (path: string, folder: string, signal: AbortSignal): Promise<void> =>
  walk(path, async (name, content) => {
    await mkdir(dirname(join(folder, name)), { recursive: true });
    await writeWithinSpace(content, join(folder, name), signal);
    return false;
  });
