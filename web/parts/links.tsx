/** Links that depend on what the user may see. */
import { url } from '../api.ts';
import { useMay } from '../operations.ts';

export const HostLink = ({ host }: { host: string | null }) =>
  (useMay()('getHost') && host ? <a href={url`#/hosts/${host}`}>{host}</a> : <>{host ?? '–'}</>);
