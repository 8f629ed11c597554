/** Each SDK and the Kubernetes controller migrate one VM in turn. */
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { startApi } from '../../../lab/api.ts';
import type { LabApi } from '../../../lab/api.ts';
import { cacheDirectory, scriptPath } from '../../../lib/installation.ts';
import { sender } from '../../api/requests.ts';
import { attempt, startKubernetes, succeed, tool } from '../../support/integration-tools.ts';
import { describeInLab } from '../../support/lab-needs.ts';
import { MoveStage } from '../../support/move-stage.ts';
import type { StageGuest } from '../../support/move-stage.ts';

const built = join(cacheDirectory, 'sdk');
const examples = [
  { language: 'TypeScript', command: [process.execPath, 'sdk/typescript/examples/migrate.ts'] },
  { language: 'Python',
    command: [tool('openapi-python-client', 'python'), '-u', 'sdk/python/examples/migrate.py'] },
  { language: 'Go', command: [`${built}/migrate`] },
  { language: 'Rust', command: [`${built}/rust/debug/examples/migrate`] },
];

describeInLab('integrations', () => {
  let stage: MoveStage;
  let guest: StageGuest;
  let api: LabApi;
  let env: Record<string, string>;

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2 });
    [guest, api] = await Promise.all(
      [stage.guest({ name: 'db', octet: 10 }), startApi(stage.lab, stage.services)]);
    const { body } = await sender(api.url, api.token)('POST /v1/tokens', { name: 'ci', role: 'operator' });
    env = { NOVACRON_API_URL: api.url, NOVACRON_API_TOKEN: body.secret, PYTHONPATH: 'sdk/python' };
  });
  afterAll(() => stage?.lower());

  /** The same running guest must be on the other host afterwards, after exactly one migration. */
  async function expectMigration(migrate: (to: string) => Promise<unknown>): Promise<void> {
    const [before, target] = [await guest.begin(), await guest.otherHost()];
    await migrate(target.name);
    await guest.expectAt(target, before, 1);
  }

  describe.each(examples)('the $language SDK', ({ command }) => {
    it('waits for a migration through a restart of the API server', () => expectMigration(async (to) => {
      const waiting = Promise.withResolvers<void>();
      const output = succeed([...command, 'db', to], { env, onOutput: waiting.resolve });
      await Promise.race([waiting.promise, output]);
      await stage.lab.started('api').kill();
      await startApi(stage.lab, stage.services);
      expect(await output).toMatch(new RegExp(`^[\\d.]+ %\n[^]*db runs on ${to}\n$`));
    }));

    it('reports a refused request and a failed operation with their codes', async () => {
      const failure = (code: string) => ({ code: 1, stderr: expect.stringContaining(code) });
      expect(await attempt([...command, 'absent', 'h1'], { env })).toMatchObject(failure('vm/unknown'));
      expect(await attempt([...command, 'db', 'h9'], { env })).toMatchObject(failure('host/unknown'));
    });
  });

  describe('the Kubernetes controller', () => {
    let cluster: Awaited<ReturnType<typeof startKubernetes>>;
    const chart = 'nc infra/helm/novacron --values infra/helm/example-values.yaml';
    const submit = (name: string, spec: object) => cluster.kubectl('apply -f -', JSON.stringify(
      { apiVersion: 'novacron.internal/v1alpha1', kind: 'Migration', metadata: { name }, spec }));
    const statusAt = async (name: string, condition: string) => JSON.parse(await cluster.kubectl(
      `wait migration/${name} --for=${condition} --timeout=90s --output=json`)).status;
    const [running, finished] = ['jsonpath={.status.phase}=Running', 'condition=Finished'];

    beforeAll(async () => {
      cluster = await startKubernetes(stage.lab);
      const { url, caPath, file, kubectl, helm } = cluster;
      await helm(`install ${chart}`);
      const given = JSON.parse(JSON.parse(await kubectl('get configmap nc-controller -o json')).data['config.json']);
      const config = stage.lab.writeConfig('controller', {
        ...given, api: { url: api.url, tokenPath: file('api-token', env['NOVACRON_API_TOKEN']!) },
        kubernetes: { url, caPath, tokenPath: file('account', await kubectl('create token nc-controller')) },
      });
      await stage.lab.start({ name: 'kubernetes', namespace: null, ready: 'line',
        command: [process.execPath, scriptPath('runners/kubernetes/main.ts'), '--config', config] });
    });

    it('comes in a chart that passes strict validation and the restricted pod policy', async () => {
      await cluster.kubectl('label namespace vms pod-security.kubernetes.io/warn=restricted');
      const manifests = await cluster.helm(`template other-${chart} --set api.tlsSecret=web,control.versions={1.0.0,1.1.0}`);
      expect(await cluster.kubectl('create --dry-run=server --validate=strict --warnings-as-errors -f -', manifests))
        .toContain('deployment.apps/other-nc-control-1-1-0');
    });

    it('migrates once, even if it is killed meanwhile', () => expectMigration(async (to) => {
      await submit('one', { vm: 'db', to, bandwidth: '10MB/s', postCopy: 'when-needed' });
      await statusAt('one', running);
      const controller = stage.lab.started('kubernetes');
      await controller.kill();
      // As if it had died before it recorded the operation.
      await cluster.kubectl('patch migration one --subresource=status --type=merge -p {"status":null}');
      await stage.restart(controller);
      expect(await statusAt('one', finished)).toMatchObject({ phase: 'Succeeded', percent: 100 });
      await expect(submit('one', { vm: 'db', to: 'h9' })).rejects.toThrow('the spec cannot change');
    }));

    it('reports failures with their codes', async () => {
      await submit('no-vm', { vm: 'absent' });
      await submit('no-host', { vm: 'db', to: 'h9' });
      expect(await statusAt('no-vm', finished)).toMatchObject({ phase: 'Failed', code: 'vm/unknown' });
      expect(await statusAt('no-host', finished)).toMatchObject({ phase: 'Failed', code: 'host/unknown' });
    });

    it('cancels a migration whose resource is deleted', async () => {
      const [before, host] = [await guest.begin(), await guest.host()];
      await submit('slow', { vm: 'db', bandwidth: '200kB/s', postCopy: 'when-needed' });
      const { operation } = await statusAt('slow', running);
      await cluster.kubectl('delete migrations --all --timeout=60s');
      await expect.poll(async () => (await sender(api.url, api.token)(`GET /v1/operations/${operation}`)).body.state,
        { timeout: 60_000, interval: 500 }).toBe('cancelled');
      await guest.expectAt(host, before, (await stage.entry(guest.vm)).epoch - before.entry.epoch);
    });
  });
});
