/** The command that migrates a VM. */
import { ProgressLocation, window } from 'vscode';
import { NovaCronError, wait, type NovaCron, type Operation } from '../../typescript/dist/index.js';
import type { Connection } from './connection.ts';
import { listHosts, listVms } from './inventory.ts';
import { showFailure } from './messages.ts';

async function pickVm(api: NovaCron): Promise<string | undefined> {
  const items = (await listVms(api))
    .map(({ vm, state, host }) => ({ label: vm, description: `${state} on ${host ?? 'no host'}` }));
  return (await window.showQuickPick(items, { placeHolder: 'The VM to migrate' }))?.label;
}

/** Goes on waiting after a cancellation, because a migration that has switched over completes. */
const follow = (api: NovaCron, started: Operation, title: string): Thenable<Operation> =>
  window.withProgress({ location: ProgressLocation.Notification, title, cancellable: true },
    (progress, token) => {
      token.onCancellationRequested(() => api.POST('/v1/operations/{operation}/cancel',
        { params: { path: { operation: started.id } } }).catch(showFailure));
      let shown = 0;
      return wait(api, started, { onProgress: ({ percent = shown }) => {
        progress.report({ increment: percent - shown, message: `${Math.round(percent)} %` });
        shown = percent;
      } });
    });

export async function migrate({ api }: Connection, chosen: string | undefined): Promise<void> {
  const vm = chosen ?? await pickVm(api);
  if (vm === undefined) return;
  const params = { path: { vm } };
  const hostNow = async () => (await api.GET('/v1/vms/{vm}', { params })).data!.host;
  const [source, hosts] = await Promise.all([hostNow(), listHosts(api)]);
  const target = await window.showQuickPick([
    { label: 'The best host', body: {} },
    ...hosts.filter(({ host, silent, cordoned }) => host !== source && !silent && !cordoned)
      .map(({ host }) => ({ label: host, body: { to: host } })),
  ], { placeHolder: `Migrate ${vm} to` });
  if (target === undefined) return;
  const { data } = await api.POST('/v1/vms/{vm}/migrate', { params, body: target.body });
  try {
    await follow(api, data!, `Migrating ${vm}`);
    void window.showInformationMessage(`${vm} is on ${await hostNow()}`);
  } catch (error) {
    if (!(error instanceof NovaCronError) || error.operation?.state !== 'cancelled') throw error;
    void window.showInformationMessage(`Cancelled: ${vm} is on ${await hostNow()}`);
  }
}
