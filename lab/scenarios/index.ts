/** The scenarios of `novacron demo --scenario`, each loaded on use. */
import type { Scenario } from './scenario.ts';

/** By name; `migration`, the default, is the demo itself. */
export const scenarios: Readonly<Record<string, () => Promise<Scenario>>> = {
  dr: () => import('./dr/main.ts'),
  'cloud': () => import('./cloud/main.ts'),
  'cloud-drill': () => import('./cloud-drill/main.ts'),
  'cloud-recovery': () => import('./cloud-recovery/main.ts'),
  'control-loss': () => import('./control-loss/main.ts'),
  edge: () => import('./edge/main.ts'),
  incident: () => import('./incident/main.ts'),
  libvirt: () => import('./libvirt/main.ts'),
  machines: () => import('./machines/main.ts'),
  pool: () => import('./pool/main.ts'),
  ransomware: () => import('./ransomware/main.ts'),
  rollout: () => import('./rollout/main.ts'),
  tenants: () => import('./tenants/main.ts'),
};
