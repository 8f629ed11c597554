/** E-mail about failures: its settings, a test, and the last delivery to each recipient. */
import { useRef } from 'preact/hooks';
import type { EmailSettings } from '../../contracts/monitoring/email.ts';
import { timeText } from '../format.ts';
import { useRead } from '../operations.ts';
import { Field } from '../parts/actions.tsx';
import { Card, Empty, Facts, Heading, Loaded, Table } from '../parts/layout.tsx';
import { More, OperationAction, OperationFields } from '../parts/operation-form.tsx';

function SetEmail({ settings }: { settings: EmailSettings | undefined }) {
  const { server, tls, from, to, user, ca } = settings ?? {};
  const secret = useRef<HTMLDivElement>(null);
  // A form's fields are trimmed, but a password may end in a space.
  const given = () => ({ password: secret.current?.querySelector('input')?.value || undefined });
  return (
    <OperationAction id="setEmail" label={settings ? 'Change' : 'Set up'} kind="primary"
      title="E-mail settings" given={given}>
      <OperationFields id="setEmail" ask={{
        server: { label: 'SMTP server', value: server },
        tls: { label: 'TLS', value: tls, blank: 'Choose by the port' },
        from: { label: 'From', value: from },
        to: { label: 'To', value: to?.join(', '), help: 'up to 10 addresses, divided by commas' },
        user: { label: 'User', value: user },
      }} />
      <div ref={secret}>
        <Field label="Password" name="password" type="password"
          help={user && 'Leave it empty to keep it for the same server and user.'} />
      </div>
      <More>
        <label>
          CA certificate (PEM), if the server's is private
          <textarea name="ca" rows={4} defaultValue={ca} />
        </label>
      </More>
    </OperationAction>
  );
}

export function EmailPage() {
  const state = useRead('getEmail', {});
  const settings = state.data?.settings;
  const isOffered = settings !== undefined;
  return (
    <>
      <Heading title="E-mail">
        {state.data && <SetEmail settings={settings} />}
        <OperationAction id="testEmail" label="Send a test" title="Send a test message"
          isOffered={isOffered}
          result={({ to }) => <p>The mail server has accepted it for {to.join(', ')}.</p>}>
          <p>It goes to {settings?.to.join(', ')}.</p>
        </OperationAction>
        <OperationAction id="removeEmail" label="Turn off" title="Turn e-mail off" kind="danger"
          isOffered={isOffered}>
          <p>The settings are deleted, and messages that are waiting are not sent.</p>
        </OperationAction>
      </Heading>
      <Loaded from={state}>
        {({ deliveries }) => (settings === undefined ? (
          <Card>
            <Empty>E-mail is off. Set it up to learn of a failed backup, drill or migration.</Empty>
          </Card>
        ) : (
          <>
            <Card title="Mail server">
              <Facts of={{
                Server: settings.server, TLS: settings.tls, From: settings.from,
                User: settings.user, CA: settings.ca && 'Private',
              }} />
            </Card>
            <Card title="Recipients">
              <Table rows={deliveries} columns={{
                'To': ({ to }) => to,
                'Last message': ({ sentAtMs }) => (sentAtMs ? timeText(sentAtMs) : 'None yet'),
                'Problem': ({ failure }) => failure && `${failure.message}: ${failure.detail}`,
              }} />
              <small>
                Each gets the failed backups, drills and migrations of the whole cluster, in at most
                one message every 15 minutes.
              </small>
            </Card>
          </>
        ))}
      </Loaded>
    </>
  );
}
