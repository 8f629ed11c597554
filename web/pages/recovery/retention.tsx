/** How long points are kept, and a change of that with the points that it would delete. */
import { useState } from 'preact/hooks';
import { endedMs } from '../../api.ts';
import { countText, sentenceText, timeText } from '../../format.ts';
import { call, useMay, useRead, type Answer, type Input } from '../../operations.ts';
import { Field } from '../../parts/actions.tsx';
import { Card, Facts, Loaded, Table } from '../../parts/layout.tsx';
import { More, OperationAction } from '../../parts/operation-form.tsx';
import { ReviewDialog, type Review } from './review-dialog.tsx';

const units: Readonly<Record<string, string>> =
  { s: 'second', m: 'minute', min: 'minute', h: 'hour', d: 'day' };

const inWords = (span: string): string => span.replace(/^(\d+)(s|m|min|h|d)$/,
  (_, count: string, unit: string) => countText(Number(count), units[unit] ?? unit));

/** `all:1h,1d:30d` becomes "Every point for 1 hour, one every day for 30 days". */
const tiersText = (tiers: string): string => sentenceText(tiers.split(',').map((tier) => {
  const [every = '', keep = ''] = tier.split(':').map(inWords);
  if (every.endsWith('ly')) return `${keep} ${every}`;
  return `${every === 'all' ? 'every point' : `one every ${every.replace(/^1 /, '')}`} for ${keep}`;
}).join(', '));

function Expiring({ rows }: { rows: Answer<'setRetention'>['expiring'] }) {
  const total = rows.reduce((sum, { pointCount }) => sum + pointCount, 0);
  return total === 0 ? <p>This deletes none of the points that exist now.</p> : (
    <>
      <p><b>This deletes {countText(total, 'point')}.</b> Deleting starts after three days, and
        until then you can undo the change.</p>
      <Table rows={rows} columns={{
        VM: ({ vm }) => vm, Deleted: ({ pointCount }) => countText(pointCount, 'point'),
        From: ({ oldestAtMs }) => timeText(oldestAtMs),
        To: ({ newestAtMs }) => timeText(newestAtMs),
      }} />
    </>
  );
}

async function review(change: Input<'setRetention'>): Promise<Review> {
  const { expiring } = await call('setRetention', { ...change, dryRun: true });
  return {
    shown: <Expiring rows={expiring} />,
    confirm: () => call('setRetention', { ...change, yes: true })
      .then(() => <p>The retention is changed.</p>),
  };
}

interface Scope {
  readonly name: string;
  /** Default: the whole repository. */
  readonly vm?: string;
}

function Change({ scope, rules }: { scope: Scope; rules: Answer<'showRetention'>['rules'] }) {
  const tiers = rules[0]?.tiers;
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <button aria-haspopup="dialog" onClick={() => setOpen(true)}>Change retention…</button>
      {isOpen && (
        <ReviewDialog title={`Change the retention of ${scope.vm ?? scope.name}`}
          label="Change retention" onClose={() => setOpen(false)}
          review={(form) => review({ tiers: '', ...form, ...scope })}>
          <Field label="Keep" name="tiers" value={tiers} isRequired help={'For example, '
            + 'all:1h,daily:7,monthly:12 keeps every point for an hour, 7 daily and 12 monthly '
            + 'ones. "inherit" removes the rule of a VM or a label.'} />
          {scope.vm && rules.filter((rule) => rule.scope === 'label').map((rule) => (
            <p class="problem warn">A VM's own rule replaces all others. If {scope.vm} has or had
              the label {rule.name}, it no longer keeps this: {tiersText(rule.tiers)}.</p>
          ))}
          {scope.vm === undefined && (
            <More><Field label="Only for VMs with this label" name="label" hint="tier=db" /></More>
          )}
        </ReviewDialog>
      )}
    </>
  );
}

const subjects: Readonly<Record<string, string>> =
  { repository: 'VMs in', label: 'Also, VMs with', vm: 'Only' };

const Rules = ({ of }: { of: Answer<'showRetention'>['rules'] }) => (
  <Facts of={Object.fromEntries(
    of.map(({ scope, name, tiers }) => [`${subjects[scope]} ${name}`, tiersText(tiers)]))} />
);

export function Retention(scope: Scope) {
  const [{ name, vm }, may] = [scope, useMay()];
  const retention = useRead('showRetention', may('showRetention') ? { name } : null, endedMs);
  const all = retention.data?.rules ?? [];
  const own = all.filter((rule) => rule.scope === 'vm' && rule.name === vm);
  const rules = own.length > 0 ? own : all.filter((rule) => !vm || rule.scope !== 'vm');
  const pending = retention.data?.replaced.at(-1);
  return may('showRetention') && (
    <Card title="Retention" aside={retention.data && may('setRetention')
      && <Change scope={scope} rules={rules} />}>
      <Loaded from={retention}>
        {() => <Rules of={rules} />}
      </Loaded>
      {pending && (
        <div class="bar">
          <p>The earlier rules of {name} keep their points until {timeText(pending.untilMs)}.</p>
          <OperationAction id="undoRetention" label="Undo" given={{ name }}
            title={`Go back to the earlier rules of ${name}`}>
            <Rules of={pending.rules} />
          </OperationAction>
        </div>
      )}
    </Card>
  );
}
