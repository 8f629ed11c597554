/** Every TypeScript target; docs/testing/fuzzing.md lists them. */
import type { Targets } from '../target.ts';
import { cloudTargets } from './clouds.ts';
import { documentTargets } from './documents.ts';
import { guestTargets } from './guests.ts';
import { importTargets } from './imports.ts';
import { peerTargets } from './peers.ts';
import { programTargets } from './programs.ts';
import { requestTargets } from './requests.ts';
import { serviceTargets } from './services.ts';
import { signedTargets } from './signed.ts';
import { storedTargets } from './stored.ts';
import { transferTargets } from './transfers.ts';
import { valueTargets } from './values.ts';

export const targets: Targets = {
  ...importTargets, ...documentTargets, ...valueTargets, ...guestTargets, ...peerTargets, ...storedTargets,
  ...signedTargets, ...serviceTargets, ...programTargets, ...cloudTargets, ...requestTargets,
  ...transferTargets,
};
