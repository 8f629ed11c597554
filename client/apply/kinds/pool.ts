/** `kind: Pool`. A document replaces all settings. The size is the pool's own, and no drift. */
import { z } from 'zod';
import { differences } from '../../../contracts/guest/spec-versions.ts';
import { addressOfSlot } from '../../../contracts/pools/addresses.ts';
import type { Pool, PoolSettings } from '../../../contracts/pools/pool.ts';
import { readValues } from '../../incidents/records.ts';
import { readFields } from '../../input/field.ts';
import { checkSettings, poolNameField, settingFields } from '../../pools/fields.ts';
import type { Cluster } from '../cluster.ts';
import {
  anyField, bodyOf, checkedBy, defineKind, documentOf, held, readerContext, replacing, shapeOf,
  type Step,
} from '../kind.ts';

const settingsOf = (value: object): PoolSettings =>
  readFields(readerContext, settingFields, bodyOf(value) as never);

/** One that is being deleted is gone as far as the files are concerned. */
export const readPools = ({ once, backend }: Cluster): Promise<Pool[]> => once('pools', async () =>
  (await readValues<Pool>(await backend.ledger(), 'pool'))
    .filter(({ mode }) => mode !== 'deleting'));

export const replacesMembers = (pools: readonly { readonly name: string }[]): Step['needs'] =>
  (pools.length === 0 ? undefined : {
    consent: 'restart',
    reason: `it replaces the members of the pool ${pools.map(({ name }) => name).join(', ')}`,
  });

const basisOf = ({ template, addresses, gateway }: PoolSettings): string =>
  [template, addressOfSlot(addresses, 1), gateway].join();

export const poolKind = defineKind({
  kind: 'Pool', createsVms: true, rights: { read: 'listPools', write: 'createPool' },
  schema: documentOf('Pool', poolNameField, {
    ...shapeOf(settingFields),
    cpu: z.union([z.int(), z.string().regex(/^\d+%$/)], 'a percentage, e.g. 60%').optional()
      .describe(settingFields.cpu.flag!.help),
  }).superRefine(checkedBy((value) => checkSettings(settingsOf(value)))),
  changedBy: { createPool: anyField, setPool: anyField, deletePool: anyField },
  observe: async (cluster) => new Map((await readPools(cluster))
    .map(({ name, settings }) => [name, { fields: settings, project: settings.project }])),
  uses: (value) => {
    const { template, project } = settingsOf(value);
    return [`Template/${template}`, ...project === undefined ? [] : [`Project/${project}`]];
  },
  plan: ({ name, value }, found) => {
    const wanted = settingsOf(value);
    const changes = differences('', { ...found?.fields }, wanted);
    if (found !== undefined && found.project !== wanted.project) {
      return held('blocked', 'a pool cannot change its project; give it another name', changes);
    }
    const isUpdate = found !== undefined && basisOf(found.fields) !== basisOf(wanted);
    return replacing(found, changes, {
      operation: 'createPool', input: { name, ...wanted, replace: true },
      needs: replacesMembers(isUpdate ? [{ name }] : []),
    });
  },
  remove: (name) => [{ operation: 'deletePool', input: { name } }],
});
