/** Starts a drill of some VMs, or of a recovery plan. */
import { useState } from 'preact/hooks';
import { url } from '../../api.ts';
import { call, useMay } from '../../operations.ts';
import { FormAction, goTo, type Fields } from '../../parts/actions.tsx';
import { inputOf, More, OperationFields } from '../../parts/operation-form.tsx';
import type { Operation } from '../../resources.ts';

export const showDrill = ({ workflowId }: Operation): void => goTo(url`#/drills/${workflowId}`);
const start = (plan: object): Promise<void> =>
  call('runDrill', { plan, strict: true }).then(showDrill);

export const planOfForm = (form: Fields) => call('planDrill', inputOf('planDrill', form));

export const DrillFields = ({ vm }: { vm?: string | undefined }) => (
  <>
    <OperationFields id="planDrill" ask={{
      vms: { label: 'VMs', value: vm, help: 'Protected VMs of one repository, such as: db, web' },
      console: { label: 'Text on the console',
        help: 'The copy must show it. Default: "login:", if the VM itself shows that.' },
    }} />
    <More>
      <OperationFields id="planDrill"
        ask={{ tcp: 'Open TCP port', agent: 'The guest agent must respond', from: 'Repository' }} />
    </More>
  </>
);

export const DrillAction = ({ vm }: { vm?: string }) => useMay()('runDrill') && (
  <FormAction label="Run drill" title="Run a drill" {...vm === undefined && { kind: 'primary' }}
    run={async (form) => start(await planOfForm(form))}>
    <p>Boots and checks copies in an isolated network. The VMs themselves keep running.</p>
    <DrillFields vm={vm} />
  </FormAction>
);

export function PlanDrillAction() {
  const [text, setText] = useState('');
  return useMay()('runDrill') && (
    <FormAction label="Drill a plan" title="Drill a recovery plan"
      run={async () => start((await import('yaml')).parse(text) as object)}>
      <p>A plan adds a boot order, objectives, clouds, and checks for each VM.</p>
      <label>
        Recovery plan (YAML or JSON)
        <textarea rows={10} required spellcheck={false} value={text}
          placeholder={'name: shop\nrepository: offsite\nvms:\n  - name: db'}
          onInput={({ currentTarget }) => setText(currentTarget.value)} />
      </label>
      <label>
        Or load a plan file
        <input type="file" accept=".yaml,.yml,.json"
          onChange={({ currentTarget }) => void currentTarget.files?.[0]?.text().then(setText)} />
      </label>
    </FormAction>
  );
}
