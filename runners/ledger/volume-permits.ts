/**
 * Signs who may use a VM's shared volumes (docs/models/VmVolume.tla). A permit follows from the
 * VM's durable record alone, so it needs no log entry and every member states the same.
 * native/volume/src/permit.rs describes the format.
 */
import type { Logger } from 'pino';
import { sharedDisks } from '../../contracts/runner.ts';
import type { VolumePermit } from '../../contracts/guest/volume-permit.ts';
import type { CertificateFiles } from '../../lib/pki/own-certificate.ts';
import { rolledBackEpochStep, type VmRecord } from '../ownership/state.ts';
import { SigningKey } from './signing-key.ts';

/** False where the VM may be running on a host that this ledger does not know of. */
function knowsOwner({ entry, origin }: VmRecord): boolean {
  if (entry.diskHolder === null) return false;
  const isRolledBack = origin.kind === 'failover' && entry.lastStarted !== entry.epoch
    && entry.epoch - origin.fromEpoch === rolledBackEpochStep;
  return !isRolledBack || (entry.owner !== null && entry.desired === 'running');
}

/** Rises within an epoch at each Prepare and Abort, and when the VM is deleted or ceded. */
function turnOf({ entry, abortsAtEpoch }: VmRecord): number {
  if (entry.owner === null) return 2 * abortsAtEpoch + 2;
  return 2 * abortsAtEpoch + (entry.phase === 'preparing' ? 1 : 0);
}

function statementOf(record: VmRecord): string {
  const { vm, epoch, owner, phase, offline, spec } = record.entry;
  // A host prepares an arrival from another site by itself, so only the owner's ledger names it.
  const hasTarget = owner !== null && phase === 'preparing' && offline !== true;
  const target = hasTarget ? record.entry.target : null;
  const volumes = sharedDisks(spec).map(({ volume }) => `${volume.server.name}/${volume.name}`);
  return [
    'novacron-volume-permit/1', vm, epoch, turnOf(record), owner ?? '-', target ?? '-',
    volumes.join(','),
  ].join(' ');
}

export class PermitSigner {
  readonly #key: SigningKey;

  /** Failure: input/invalid, unless the files hold a certificate and its key. */
  constructor(files: CertificateFiles, logger: Logger) {
    this.#key = new SigningKey(files, logger);
  }

  /** Null if the VM has no permit, or if its revision is `known`. */
  permitOf(record: VmRecord | undefined, known: string | null = null): VolumePermit | null {
    if (record === undefined || sharedDisks(record.entry.spec).length === 0) return null;
    const revision = `${record.entry.epoch}.${turnOf(record)}`;
    if (revision === known || !knowsOwner(record)) return null;
    const statement = statementOf(record);
    const { certificate, signature } = this.#key.sign(statement);
    return { vm: record.entry.vm, revision, text: `${statement} ${certificate} ${signature}` };
  }
}
