/** The TXT record that says whose a name is, and the rule for replacing it. Pure. */
import type { Holding } from '../../../contracts/dns/names.ts';
import { CodedError } from '../../../contracts/failures.ts';

export interface OwningVm {
  /** A pool is `pool/NAME`, which no VM can be called. */
  readonly vm: string;
  readonly project: string | null;
}

export interface Owner extends OwningVm {
  /** Null in a record by which an operator offers an existing name to a VM. */
  readonly cluster: string | null;
  /** Rises with each write, so that a delayed update never finds its condition true again. */
  readonly serial: number;
  readonly text: string;
}

/** A name of its own keeps it apart from the user's TXT records. */
export const ownerNameOf = (name: string): string => `_novacron.${name}`;

const ownerPattern =
  /^novacron vm=([a-z0-9/-]+)(?: project=([a-z0-9-]+))?(?: cluster=(\w+) serial=(\d{1,15}))?$/;

const offerText = ({ vm, project }: OwningVm): string =>
  `novacron vm=${vm}${project === null ? '' : ` project=${project}`}`;

export const ownerText = (owner: OwningVm & { cluster: string; serial: number }): string =>
  `${offerText(owner)} cluster=${owner.cluster} serial=${owner.serial}`;

/** Ignores other texts, such as those of a wildcard. */
export function parseOwner(texts: readonly string[]): Owner | null {
  const match = texts.map((text) => ownerPattern.exec(text)).find((one) => one !== null);
  if (match === undefined) return null;
  const [text, vm = '', project = null, cluster = null, serial = 0] = match;
  return { text, vm, project, cluster, serial: Number(serial) };
}

export const isSameVm = (a: OwningVm, b: OwningVm): boolean =>
  a.vm === b.vm && a.project === b.project;

/** It does not name the owner, which may be in another project. */
export const nameTaken = (name: string, wanted: OwningVm, why: string): CodedError =>
  new CodedError('dns/taken', `${name} ${why}; to give it to ${wanted.vm}, make "${
    offerText(wanted)}" the only TXT record of ${ownerNameOf(name)}`);

/** For a write whose condition did not hold. The server does not say which part failed. */
export const nameNotFree = (name: string, wanted: OwningVm): CodedError =>
  nameTaken(name, wanted, 'has other records, or belongs to a zone that was not added');

/**
 * Whether a cluster may replace another cluster's record for its VM. Each win allows that once.
 * A record that is older than the cluster's own comes from a restored zone.
 */
export const mayTakeOver = (owner: Owner, win: string | null, held: Holding | null): boolean =>
  win !== null && (held?.win !== win || owner.serial < held.serial);
