/** Adds a repository. The browser makes its key, so that the user has it before it is used. */
import { useState } from 'preact/hooks';
import { Choice, Field, type Fields } from '../../parts/actions.tsx';
import { withCode } from '../../parts/layout.tsx';
import { OperationAction } from '../../parts/operation-form.tsx';

const stores = {
  'Directory': { hint: '/mnt/backups', credentials: {} },
  'S3': { hint: 's3://BUCKET/PREFIX', credentials: {
    aws_access_key_id: 'Access key ID', aws_secret_access_key: 'Secret access key' } },
  'Azure Blob Storage': { hint: 'az://CONTAINER/PREFIX', credentials: {
    azure_storage_account_name: 'Account name', azure_storage_account_key: 'Account key' } },
  'Google Cloud Storage': { hint: 'gs://BUCKET/PREFIX', credentials: {
    google_service_account_key: 'Key of the service account (JSON)' } },
} as const;
type Store = keyof typeof stores;

function StoreFields() {
  const [store, setStore] = useState<Store>('Directory');
  const { hint, credentials } = stores[store];
  return (
    <>
      <Choice label="Store" name="store" of={Object.keys(stores)} value={store}
        onChoose={(chosen) => setStore(chosen as Store)} />
      <Field label="Location" name="location" hint={hint} isRequired help={store === 'Directory'
        ? 'Every machine of the cluster must have it mounted at this path.' : undefined} />
      {Object.entries<string>(credentials).map(([name, label]) => <Field key={name} isRequired
        {...{ label, name }} {...name.endsWith('_key') && { type: 'password' }} />)}
      {store === 'S3' && <Field label="Region" name="region" hint="e.g. eu-central-1" />}
      {store !== 'Directory'
        && <Field label="Endpoint" name="endpoint" hint="only for a compatible server" />}
    </>
  );
}

const newKey = (): string => [...crypto.getRandomValues(new Uint8Array(32))]
  .map((byte) => byte.toString(16).padStart(2, '0')).join('');

function KeyFields() {
  const [[key], [isNew, setNew]] = [useState(newKey), useState(true)];
  // Each dialog has a new key, so a file from an earlier attempt must not count as saved.
  const [download, setDownload] = useState<'due' | 'begun'>('due');
  const fileName = `repository-${new Date().toISOString().slice(0, 19).replaceAll(':', '')}.key`;
  return (
    <>
      <label class="check">
        <input type="checkbox" checked={!isNew} onChange={() => setNew(!isNew)} />
        It exists already, and I have its key
      </label>
      {isNew ? (
        <div class="problem warn fields">
          <input type="hidden" name="secretKey" value={key} />
          <p><b>Nothing can be restored without its key.</b> Keep a copy outside this site.</p>
          <div class="bar">
            <a class="button" href={`data:text/plain,${key}%0A`} download={fileName}
              onClick={() => setDownload('begun')}>Download the key</a>
            <label>
              <input type="checkbox" required ref={(box) =>
                box?.setCustomValidity(download === 'due' ? 'Download the key first.' : '')} />
              I have saved the key
            </label>
          </div>
        </div>
      ) : <Field label="Key" name="secretKey" type="password" hint="64 hex digits" isRequired />}
    </>
  );
}

const credentialsOf = (form: Fields) => ({
  secretCredentials: Object.fromEntries(Object.entries(form)
    .filter(([name]) => name in stores[form['store'] as Store].credentials)),
});

export const AddRepository = () => (
  <OperationAction id="addRepository" label="Add repository" kind="primary" title="Add a repository"
    given={credentialsOf} result={({ name, created, warnings }) => (
      <>
        <p>{name} was {created ? 'created' : 'opened'}. You can
          now <a href="#/vms">protect VMs</a> in it.</p>
        {warnings.map((warning) => <p class="problem warn">{withCode(warning)}</p>)}
      </>
    )}>
    <Field label="Name" name="name" hint="e.g. offsite" isRequired />
    <StoreFields />
    <KeyFields />
  </OperationAction>
);
