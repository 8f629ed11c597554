/**
 * Whether the sites have signed an answer: `node runners/site/check.ts --config FILE ANSWER`, the
 * answer as JSON (contracts/sites/ownership.ts, SiteOutcome). It asks nobody. Of the configuration,
 * which may be any site's, it reads who the sites are and their public keys. Exit code 0: they
 * have, 1: not, or it can't be told.
 */
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import type { SiteOutcome } from '../../contracts/sites/ownership.ts';
import { configPathOf, loadConfig, sitesKnownConfig } from '../config.ts';
import { ed25519Checks } from '../group/pbft/ed25519-signatures.ts';
import { provesOutcome } from '../group/pbft/outcomes.ts';
import { publicKeysOf } from './keys.ts';

const outcome: z.ZodType<SiteOutcome> = z.strictObject({
  sequence: z.int(), result: z.string(),
  request: z.strictObject({ client: z.int(), number: z.int(), operation: z.string() }),
  signatures: z.array(z.strictObject({ member: z.int(), signature: z.string() })),
});

try {
  const { sites: { group, members: known } } = loadConfig({
    path: configPathOf({ argv: process.argv, environment: {} }), schema: sitesKnownConfig });
  const members = publicKeysOf(known);
  const signed = outcome.safeParse(JSON.parse(process.argv.at(-1) ?? ''));
  const isProven = signed.success && provesOutcome(signed.data, {
    memberCount: members.length, signatures: ed25519Checks({ group, members }) });
  process.exitCode = isProven ? 0 : 1;
} catch (error) {
  process.stderr.write(`${error instanceof CodedError ? error.detail : String(error)}\n`);
  process.exitCode = 1;
}
