/**
 * Signs who may use a VM's shared volumes (docs/models/VmVolume.tla). A permit follows from the
 * VM's durable record alone, so it needs no log entry and every member states the same.
 * native/volume/src/permit.rs describes the format.
 */
import { createPrivateKey, sign, type KeyObject } from 'node:crypto';
import { statSync } from 'node:fs';
import type { Logger } from 'pino';
import { sharedDisks } from '../../contracts/runner.ts';
import type { VolumePermit } from '../../contracts/guest/volume-permit.ts';
import { readPair, type CertificateFiles } from '../../lib/pki/own-certificate.ts';
import { rolledBackEpochStep } from '../group/ledger-log/backup.ts';
import type { VmRecord } from '../ownership/state.ts';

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

interface SigningKey {
  readonly changedAtMs: number;
  readonly key: KeyObject;
  readonly certificate: string;
}

export class PermitSigner {
  readonly #files: CertificateFiles;
  readonly #logger: Logger;
  #signingKey: SigningKey;

  /** Failure: input/invalid, unless the files hold a certificate and its key. */
  constructor(files: CertificateFiles, logger: Logger) {
    this.#files = files;
    this.#logger = logger;
    this.#signingKey = this.#read();
  }

  /** Null if the VM has no permit, or if its revision is `known`. */
  permitOf(record: VmRecord | undefined, known: string | null = null): VolumePermit | null {
    if (record === undefined || sharedDisks(record.entry.spec).length === 0) return null;
    const revision = `${record.entry.epoch}.${turnOf(record)}`;
    if (revision === known || !knowsOwner(record)) return null;
    const statement = statementOf(record);
    const { key, certificate } = this.#current();
    const signature = sign(null, Buffer.from(statement), key).toString('base64');
    return { vm: record.entry.vm, revision, text: `${statement} ${certificate} ${signature}` };
  }

  #current(): SigningKey {
    try {
      const isRenewed = statSync(this.#files.certPath).ctimeMs !== this.#signingKey.changedAtMs;
      if (isRenewed) this.#signingKey = this.#read();
    } catch (error) {
      // A renewal replaces the two files one after the other.
      this.#logger.warn({ err: error }, 'volume permits are signed with the previous certificate');
    }
    return this.#signingKey;
  }

  #read(): SigningKey {
    const changedAtMs = statSync(this.#files.certPath, { throwIfNoEntry: false })?.ctimeMs ?? 0;
    const { key, leaf } = readPair(this.#files);
    return { changedAtMs, key: createPrivateKey(key), certificate: leaf.raw.toString('base64') };
  }
}
