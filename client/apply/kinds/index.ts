/** Every kind of document, in the order in which they are applied. Pruning goes backwards. */
import { CodedError } from '../../../contracts/failures.ts';
import type { Kind } from '../kind.ts';
import { dnsZoneKind } from './dns-zone.ts';
import { imageKind } from './image.ts';
import { incidentSettingsKind, siteWatchKind } from './incidents.ts';
import { poolKind } from './pool.ts';
import { projectKind } from './project.ts';
import { ruleSetKind } from './rule-set.ts';
import { scheduleKind } from './schedule.ts';
import { templateKind } from './template.ts';
import { vmKind } from './vm.ts';

export const kinds: readonly Kind[] = [
  ruleSetKind, dnsZoneKind, imageKind, templateKind, projectKind, vmKind, poolKind,
  scheduleKind, incidentSettingsKind, siteWatchKind,
];

export function kindNamed(name: string): Kind {
  const found = kinds.find(({ kind }) => kind.toLowerCase() === name.toLowerCase());
  if (found !== undefined) return found;
  throw new CodedError('input/invalid',
    `${name} is no kind; there are ${kinds.map(({ kind }) => kind).join(', ')}`);
}
