/** How a restore or a recovery names the point that it boots. */
import { z } from 'zod';
import { parseSnapshotPoint } from '../guest/snapshot.ts';
import { parsePointText } from './restore.ts';

const time = 'a time with its zone, e.g. "2027-01-05T14:30Z" (commands also take "10min ago")';

/** Seconds are optional. */
const isLatestOrTime = (text: string): boolean => text === 'latest'
  || z.iso.datetime({ offset: true })
    .safeParse(text.replace(/(T\d\d:\d\d)(?!:)/, '$1:00')).success;

export const pointOfVm = z.string(`"latest", a point's id, "snapshot:NAME", or ${time}`).refine(
  (text) => isLatestOrTime(text) || (parsePointText(text) ?? parseSnapshotPoint(text)) !== null);
