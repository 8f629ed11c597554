/** Signs statements with the key of the ledger's certificate, and follows its renewals. */
import { createPrivateKey, sign, type KeyObject } from 'node:crypto';
import { statSync } from 'node:fs';
import type { Logger } from 'pino';
import { readPair, type CertificateFiles } from '../../lib/pki/own-certificate.ts';

interface Pair {
  readonly changedAtMs: number;
  readonly key: KeyObject;
  readonly certificate: string;
}

export class SigningKey {
  readonly #files: CertificateFiles;
  readonly #logger: Logger;
  #pair: Pair;

  /** Failure: input/invalid, unless the files hold a certificate and its key. */
  constructor(files: CertificateFiles, logger: Logger) {
    this.#files = files;
    this.#logger = logger;
    this.#pair = this.#read();
  }

  /** Both results are base64. */
  sign(statement: string): { readonly certificate: string; readonly signature: string } {
    const { key, certificate } = this.#current();
    return { certificate, signature: sign(null, Buffer.from(statement), key).toString('base64') };
  }

  #current(): Pair {
    try {
      const isRenewed = statSync(this.#files.certPath).ctimeMs !== this.#pair.changedAtMs;
      if (isRenewed) this.#pair = this.#read();
    } catch (error) {
      // A renewal replaces the two files one after the other.
      this.#logger.warn({ err: error }, 'the ledger signs with its previous certificate');
    }
    return this.#pair;
  }

  #read(): Pair {
    const changedAtMs = statSync(this.#files.certPath, { throwIfNoEntry: false })?.ctimeMs ?? 0;
    const { key, leaf } = readPair(this.#files);
    return { changedAtMs, key: createPrivateKey(key), certificate: leaf.raw.toString('base64') };
  }
}
