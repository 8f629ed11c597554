/** Reads the files of a catalogue, and the checksums that its entries leave to their publishers. */
import { basename } from 'node:path';
import { unescape } from 'node:querystring';
import type { TextFile } from '../../contracts/apply/report.ts';
import { CodedError } from '../../contracts/failures.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { checksumPattern, imageUrl } from '../../contracts/status/inventory.ts';
import { shownUrl } from '../../lib/download.ts';
import { parseInputText } from '../../lib/input-file.ts';
import { catalogueFile, type Entry } from './entry.ts';
import { fetchTrustedText } from './trusted-text.ts';

/** By name. Relative URLs start from `base`. Failure: input/invalid. */
export function entriesOf(files: readonly TextFile[], base?: URL): Entry[] {
  const origins = new Map<string, string>();
  return files.flatMap(({ path, text }) => {
    const value = parseInputText(text, path);
    const { templates } = checkInput({ schema: catalogueFile, value, source: path });
    return Object.entries(templates).map(([name, entry]) => {
      const place = `${path}: templates.${name}`;
      if (origins.has(name)) {
        throw new CodedError('input/invalid', `${place} is also in ${origins.get(name)}; keep one`);
      }
      origins.set(name, path);
      const absolute = (link: string, field: string): string => checkInput({
        schema: imageUrl, value: URL.parse(link, base?.href)?.href ?? link,
        source: `${place}.${field}`,
      });
      return { name, ...entry, url: absolute(entry.url, 'url'),
        checksumList: entry.checksumList && absolute(entry.checksumList, 'checksumList') };
    });
  }).toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

export const entriesAt = async (url: URL): Promise<Entry[]> =>
  entriesOf([{ path: shownUrl(url), text: await fetchTrustedText(url) }], url);

/** What `sha256sum` and `sha512sum` print, without and with `--tag`. */
const listLines = [
  /^(?<sum>\w+)[ \t]+\*?(?<file>\S.*)$/, /^SHA(256|512) ?\((?<file>.+)\) ?= (?<sum>\w+)$/,
];

/** Failure: input/invalid. */
export async function checksumOf({ url, checksum, checksumList }: Entry): Promise<string> {
  if (checksum !== undefined) return checksum;
  const [list, image] = [new URL(checksumList!), basename(new URL(url).pathname)];
  const sums = (await fetchTrustedText(list)).split(/[\r\n]/)
    .flatMap((line) => listLines.map((form) => ({ ...form.exec(line.trim())?.groups })))
    .flatMap(({ file = '', sum = '' }) =>
      (file.replace(/^\.\//, '') === unescape(image) && checksumPattern.test(sum) ? sum : []));
  if (sums[0] !== undefined) return sums[0].toLowerCase();
  throw new CodedError('input/invalid', `${shownUrl(list)} has no SHA-256 or SHA-512 of ${image}; `
    + 'its publisher may have renamed or withdrawn the image');
}
