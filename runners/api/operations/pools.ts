/** The settings of pools. This server checks them, because a login cannot read templates. */
import { randomUUID } from 'node:crypto';
import { readZones } from '../../../client/dns/zones.ts';
import { readNetwork } from '../../../client/firewall/settings.ts';
import { readRecord } from '../../../client/ledger/records.ts';
import { createPool, setPool } from '../../../client/operations/pools/pools.ts';
import { checkSettings } from '../../../client/pools/fields.ts';
import { changePool, existing } from '../../../client/pools/records.ts';
import { zoneOf } from '../../../contracts/dns/names.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { Pool } from '../../../contracts/pools/pool.ts';
import { canonicalJson } from '../../../lib/canonical-json.ts';
import { revisionOf } from '../../../lib/templates/pool-member.ts';
import { serve, type Handler } from '../defined.ts';
import type { Call } from '../operation.ts';
import { findProject } from './projects.ts';

/** Throws if the pool cannot work, and returns what its user should know. */
async function check(call: Call, pool: Pool): Promise<string[]> {
  const { settings } = pool;
  checkSettings(settings);
  const zones = await readZones(await call.backend.ledger());
  const outside = settings.names?.find((name) => zoneOf(zones, name) === undefined);
  if (outside !== undefined) throw new CodedError('dns/unknown', `none holds ${outside}`);
  const project = settings.project ? await findProject(call, settings.project) : undefined;
  const network = project && await readNetwork(call, project.name);
  const { template } = revisionOf({ pool, project, isIsolated: network?.isolation === true },
    (await call.services.state.templates.latest()).get(settings.template));
  return template.health !== undefined ? [] : [`the template ${settings.template} has no health `
    + 'checks, so a member counts as serving once it has started, and a bad image goes unnoticed'];
}

async function store(call: Call, name: string, change: (old: Pool | undefined) => Pool) {
  let notices: string[] = [];
  const view = await changePool(call, name, async (old) => {
    const pool = change(old);
    notices = await check(call, pool);
    return pool;
  });
  return { ...view, notices };
}

const poolState = async ({ backend }: Call, { name }: { readonly name: string }) =>
  (await readRecord<Pool>(await backend.ledger(), 'pool', name))?.value.settings;

export const poolHandlers: readonly Handler[] = [
  serve(createPool, (call, { name, replace, ...settings }) => store(call, name, (old) => {
    if (old === undefined) {
      return { name, id: randomUUID(), settings, mode: 'active', generation: 0, retryCount: 0 };
    }
    if (!replace && canonicalJson(old.settings) !== canonicalJson(settings)) {
      throw new CodedError('api/exists',
        `the pool ${name} has other settings; change them with \`novacron pool set ${name}\``);
    }
    if (old.settings.project === settings.project) return { ...old, settings };
    throw new CodedError('input/invalid', `${name} cannot change its project; create another pool`);
  }), poolState),
  serve(setPool, (call, { name, ...changes }) => store(call, name, (old) => {
    const pool = existing(name, old);
    return { ...pool, settings: {
      ...pool.settings, ...changes.query !== undefined && { cpu: undefined },
      ...changes.cpu !== undefined && { query: undefined, perMember: undefined }, ...changes,
    } };
  }), poolState),
];
