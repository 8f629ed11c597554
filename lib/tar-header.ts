/** What tar-stream leaves unchecked in a header. */
import type { Header } from 'tar-stream';

/** It decodes an invalid size in base 256 as null, and the content of that entry never ends. */
export function requireTarSize(
  { name, size }: Header, show: (name: string) => string = JSON.stringify,
): void {
  if (Number.isSafeInteger(size)) return;
  throw new Error(`the entry ${show(name.slice(0, 500))} has an invalid size`);
}
