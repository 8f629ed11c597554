/** Measures the memory that is free for guests, and how much running guests may still claim. */
import { readdir, readFile, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';

/** Free in the host and in the tmpfs of the memory files, whichever is less. */
export async function memoryFreeBytes(memoryDirectory: string): Promise<number> {
  const text = await readFile('/proc/meminfo', 'utf8');
  const available = Number(/^MemAvailable:\s+(\d+) kB$/m.exec(text)?.[1] ?? 0) * 1024;
  const tmpfs = await statfs(memoryDirectory);
  return Math.min(available, tmpfs.bavail * tmpfs.bsize);
}

/** A guest takes memory as it touches it, without asking: what it has not touched is promised. */
export async function promisedMemoryBytes(memoryDirectory: string): Promise<number> {
  const names = (await readdir(memoryDirectory)).filter((name) => name.endsWith('.ram'));
  const left = await Promise.all(names.map(async (name) => {
    const fact = await stat(join(memoryDirectory, name)).catch(() => null);
    return fact === null ? 0 : Math.max(0, fact.size - fact.blocks * 512);
  }));
  return left.reduce((sum, bytes) => sum + bytes, 0);
}
