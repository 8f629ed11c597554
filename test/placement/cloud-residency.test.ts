/** Drills, standbys and recoveries upload disks without a ledger event, and check rules first. */
import { expect, it } from 'vitest';
import { fitInCloud, requireResidency } from '../../workflows/cloud/recovery-steps.ts';
import { spec } from '../support/ledger-fixtures.ts';

const european = spec({ placement: { rules: ['on region=eu-*'] } });

it('refuses a cloud outside the region before it asks the provider', async () => {
  await expect(fitInCloud('aws:us-east-1', european)).rejects.toMatchObject({
    type: 'preflight/rule', message: expect.stringContaining('region=eu-*') });
  expect(() => requireResidency('aws:eu-west-1', european)).not.toThrow();
});
