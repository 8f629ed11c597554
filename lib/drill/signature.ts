/** Signs drill reports with the control worker's key, and verifies them against the authority. */
import { createPrivateKey, sign, verify, X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { parseIdentityUri } from '../../contracts/identity.ts';
import type { MlDsaSignature, MlDsaVerdict } from '../../contracts/api/ml-dsa.ts';
import { isTooDeep, tooDeep } from '../../contracts/input/nesting.ts';
import { reportSignature } from '../../contracts/recovery/drill.ts';
import type { DrillReport, SignedDrillReport } from '../../contracts/recovery/drill.ts';
import { canonicalJson } from '../canonical-json.ts';
import { signMlDsa, verifyMlDsa } from '../ml-dsa.ts';
import { isSignedBy } from '../pki/roots.ts';

const signedBytes = (report: unknown): Buffer => Buffer.from(canonicalJson(report));
const envelope = z.strictObject({ report: z.looseObject({}), signature: reportSignature });

export const cosignReport = async (
  { mlDsa: _, ...report }: DrillReport, { keyPath }: { readonly keyPath: string },
): Promise<MlDsaSignature> => signMlDsa(
  'novacron drill report', signedBytes(report), createPrivateKey(await readFile(keyPath)));

/** JSON reads 1e999 as Infinity and writes that as null, so it would pass for a signed null. */
const hasInfinity = (value: unknown): boolean => value === Infinity || value === -Infinity
  || (typeof value === 'object' && value !== null && Object.values(value).some(hasInfinity));

const refusal = (reason: string): CodedError => new CodedError('drill/signature', reason);

function checkMlDsa({ mlDsa, ...rest }: DrillReport, keyId: string | undefined): MlDsaVerdict {
  const verdict = verifyMlDsa('novacron drill report', signedBytes(rest), mlDsa ?? undefined);
  if (verdict === null) throw refusal('its ML-DSA signature is wrong');
  const found = verdict.state === 'verified' ? verdict.keyId : null;
  if (keyId === undefined || keyId.toLowerCase() === found) return verdict;
  throw refusal(found === null ? 'it has no ML-DSA signature that can be checked'
    : `another ML-DSA key signed it: ${found}`);
}

/** Reads the files each time, because certificates renew themselves. */
export async function signReport(
  report: DrillReport, tls: { readonly certPath: string; readonly keyPath: string },
): Promise<SignedDrillReport['signature']> {
  const certificate = new X509Certificate(await readFile(tls.certPath));
  const key = createPrivateKey(await readFile(tls.keyPath));
  if (!certificate.checkPrivateKey(key)) {
    throw new CodedError('control/unreachable', 'its certificate is being replaced');
  }
  const value = sign(null, signedBytes(report), key).toString('base64');
  return { certificatePem: certificate.toString(), value };
}

/**
 * Returns the report and its signer, if a control worker of this authority signed it with a
 * certificate that was valid at the drill's end. Failure: drill/signature.
 */
export function verifyReport(
  value: unknown, roots: readonly X509Certificate[], mlDsaKey?: string,
): SignedDrillReport & { signer: string; serial: string; mlDsa: MlDsaVerdict } {
  if (isTooDeep(value)) throw refusal(`it is ${tooDeep}`);
  if (!envelope.safeParse(value).success) throw refusal('this is not a signed drill report');
  const { report, signature } = value as SignedDrillReport;
  let certificate: X509Certificate;
  try {
    certificate = new X509Certificate(signature.certificatePem);
  } catch {
    throw refusal('its certificate is damaged');
  }
  if (!isSignedBy(certificate, roots)) {
    throw refusal('another authority issued its certificate; name that authority with --ca');
  }
  const [, uri = ''] = /(?:^|, )URI:([^,]*)/.exec(certificate.subjectAltName ?? '') ?? [];
  const identity = parseIdentityUri(uri);
  if (identity?.role !== 'control') throw refusal('its signer is not a control worker');
  const bytes = Buffer.from(signature.value, 'base64');
  if (hasInfinity(report) || !verify(null, signedBytes(report), certificate.publicKey, bytes)) {
    throw refusal('it was changed after it was signed');
  }
  const { validFrom, validTo, serialNumber } = certificate;
  if (!(report.endedAtMs >= Date.parse(validFrom) && report.endedAtMs <= Date.parse(validTo))) {
    throw refusal('its certificate was not valid at the time of the drill');
  }
  return {
    report, signature, signer: `control/${identity.name}`, serial: serialNumber.toLowerCase(),
    mlDsa: checkMlDsa(report, mlDsaKey),
  };
}
