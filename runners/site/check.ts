/**
 * Verifies the sites' signatures on an outcome, offline: `node runners/site/check.ts --config FILE
 * ANSWER`. ANSWER is a SiteOutcome as JSON (contracts/sites/ownership.ts). Any site's configuration
 * supplies the sites and their public keys. Exit code 0: verified; 1: invalid or undecidable.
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
