/**
 * The database's own authority. etcd and Patroni admit every certificate of the authority that they
 * trust, so the cluster's would admit every host. These certificates do not expire: each holder's
 * machine has the authority's key too, so an expiry would protect nothing.
 */
import 'reflect-metadata';
import { webcrypto } from 'node:crypto';
import * as x509 from '@peculiar/x509';
import { pemBlock, pemBody } from '../../../lib/pki/certificates.ts';
import { databaseUser } from './config.ts';

const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;
/** RFC 5280's date for "no expiry". The start also suits a machine whose clock was reset. */
const validity = { notBefore: new Date(0), notAfter: new Date('9999-12-31T23:59:59Z') };

export interface PemPair {
  readonly certPem: string;
  readonly keyPem: string;
}

async function withNewKey(
  certify: (keys: webcrypto.CryptoKeyPair) => Promise<x509.X509Certificate>,
): Promise<PemPair> {
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
  return {
    certPem: `${(await certify(keys)).toString('pem')}\n`,
    keyPem: pemBlock('PRIVATE KEY', await webcrypto.subtle.exportKey('pkcs8', keys.privateKey)),
  };
}

export const createDatabaseAuthority = (): Promise<PemPair> => withNewKey(async (keys) =>
  x509.X509CertificateGenerator.createSelfSigned({
    ...validity, name: 'CN=novacron database authority', signingAlgorithm: algorithm, keys,
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  }));

export const issueMemberCertificate = (authority: PemPair, address: string): Promise<PemPair> =>
  withNewKey(async ({ publicKey }) => {
    const ca = new x509.X509Certificate(authority.certPem);
    return x509.X509CertificateGenerator.create({
      ...validity, subject: `CN=${databaseUser}`, issuer: ca.subject, publicKey,
      signingAlgorithm: algorithm,
      signingKey: await webcrypto.subtle.importKey(
        'pkcs8', pemBody(authority.keyPem), algorithm, false, ['sign']),
      extensions: [
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
        new x509.ExtendedKeyUsageExtension(
          [x509.ExtendedKeyUsage.serverAuth, x509.ExtendedKeyUsage.clientAuth]),
        new x509.SubjectAlternativeNameExtension([{ type: 'ip', value: address }]),
        await x509.AuthorityKeyIdentifierExtension.create(ca),
      ],
    });
  });
