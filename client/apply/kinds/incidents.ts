/** `kind: IncidentSettings` and `kind: SiteWatch`. A runbook is part of its VM's `health`. */
import { z } from 'zod';
import { defaultIncidentPolicy } from '../../../contracts/health/incident.ts';
import { nameField } from '../../../contracts/input/fields.ts';
import { addProblem } from '../../../contracts/input/problems.ts';
import { recoveryPlan } from '../../../contracts/recovery/plan.ts';
import { serverText } from '../../dns/zones.ts';
import { readPolicy, readWatches } from '../../incidents/records.ts';
import { setIncidentSettings, watchSite } from '../../operations/health/incidents.ts';
import { intervalText } from '../../parse.ts';
import {
  anyField, bodyOf, defineKind, documentOf, fieldDifferences, replacing, shapeOf,
} from '../kind.ts';
import { statedDifferences, withTimeUnits } from '../values.ts';

export const incidentSettingsKind = defineKind({
  kind: 'IncidentSettings',
  schema: documentOf('IncidentSettings', z.literal('cluster'), shapeOf(setIncidentSettings.fields)),
  rights: { read: 'getIncidentSettings', write: 'setIncidentSettings' },
  changedBy: { setIncidentSettings: anyField },
  observe: async ({ backend }) =>
    new Map([['cluster', { fields: { ...await readPolicy(await backend.ledger()) } }]]),
  plan: ({ value }, found) => replacing(found,
    statedDifferences({ ...found?.fields }, bodyOf(value)),
    { operation: 'setIncidentSettings', input: bodyOf(value) }),
  remove: () => [{ operation: 'setIncidentSettings', input: { ...defaultIncidentPolicy } }],
});

export const siteWatchKind = defineKind({
  kind: 'SiteWatch',
  schema: documentOf('SiteWatch', nameField(40, 'shop'),
    { ...shapeOf(watchSite.fields), plan: recoveryPlan }).superRefine(({ name, plan }, context) => {
    if (name !== plan.name) addProblem(context, ['name'], `write the plan's name, ${plan.name}`);
  }),
  rights: { read: 'getIncidentSettings', write: 'watchSite' },
  changedBy: { watchSite: anyField, unwatchSite: anyField },
  observe: async ({ backend }) => new Map((await readWatches(await backend.ledger()))
    .map(({ plan, probe, lossMaxMs }) => [plan.name, { fields: {
      probe: serverText(probe), lossMax: intervalText(lossMaxMs), plan: withTimeUnits(plan),
    } }])),
  plan: ({ value }, found) => replacing(found,
    fieldDifferences(watchSite.fields, { ...found?.fields }, withTimeUnits(bodyOf(value))),
    { operation: 'watchSite', input: { ...found?.fields, ...bodyOf(value) } }),
  remove: (name) => [{ operation: 'unwatchSite', input: { name } }],
});
