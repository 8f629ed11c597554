/**
 * The steps of docs/operations/serverless.md on installed machines: Temporal's own server starts
 * the control worker from the zip, and that worker migrates a guest.
 */
import { execFileSync } from 'node:child_process';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { FunctionPackage } from '../../../client/serverless/function-package.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import { describeInLab } from '../../support/lab-needs.ts';

const stepMsMax = 900_000;
const [folder, credentials] = ['/opt/novacron-function', '/etc/novacron/function-credentials.json'];
const register = `serverless register --subprocess ${folder} --credentials ${credentials}`;
const arn = 'arn:aws:lambda:eu-west-1:123456789012:function:novacron-control';
const registerLambda = `serverless register --build-id lambda-1 --arn ${arn} --role arn:aws:iam::123456789012:role/temporal`;

describeInLab('a control worker that Temporal starts', () => {
  let tier: FastTier;
  let h1: Machine;

  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 2 });
    h1 = tier.machine(1);
    await tier.formCluster();
  }, 2 * stepMsMax);
  afterAll(() => tier.lower(), stepMsMax);

  async function configureTemporal(dynamicConfig: object): Promise<void> {
    const path = h1.path('/etc/novacron/temporal.json');
    writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')) as object, dynamicConfig }));
    await h1.run('systemctl restart novacron-temporal');
    await expect.poll(async () => (await h1.attempt('novacron migration list')).code, { timeout: stepMsMax, interval: 2_000 }).toBe(0);
  }

  /** Runs a script with Temporal's client on h1, and returns the JSON that it prints. */
  const askTemporal = async <Answer>(expression: string): Promise<Answer> => JSON.parse(await h1.run(
    'cd /opt/novacron && node_modules/.bin/node --input-type=module', `
      import { readFileSync } from 'node:fs';
      import { connectTemporal } from './client/temporal/connection.js';
      import { describeDeployment } from './client/temporal/deployment.js';
      const { temporal, payloadKeysPath } = JSON.parse(readFileSync('/etc/novacron/operator.json', 'utf8'));
      const client = await connectTemporal(temporal, payloadKeysPath);
      console.log(JSON.stringify(${expression}));
      await client.connection.close();`)) as Answer;
  const currentBuild = () => askTemporal<string>('(await describeDeployment(client, "novacron-control")).current');
  const workersOf = (workflowId: string) => askTemporal<string[]>(
    `[...new Set((await client.workflow.getHandle('${workflowId}').fetchHistory()).events
      .flatMap((event) => event.workflowTaskCompletedEventAttributes?.identity ?? []))]`);

  /** The running invocations by pid, each with the program of its grandparent: `timeout` is between. */
  async function invocations(): Promise<[pid: string, starter: string][]> {
    const { stdout } = await h1.attempt(`set +e
      parent() { sed -n 's/^PPid:\\s*//p' /proc/$1/status; }
      for pid in $(cat /sys/fs/cgroup/system.slice/novacron-temporal.service/cgroup.procs); do
        [ "$(basename "$(readlink /proc/$pid/exe)")" = node ] && grep -qa serverless/invoke.js /proc/$pid/cmdline &&
          echo $pid "$(basename "$(readlink /proc/$(parent $(parent $pid))/exe)")"
      done`);
    return stdout.split('\n').filter(Boolean).map((line) => line.split(' ') as [string, string]);
  }

  it('builds a zip that suits Lambda and holds no key', async () => {
    await h1.run('novacron cert issue control/function --days 825 --out tls');
    const built = await h1.novacron<FunctionPackage>('serverless package /media/control.zip '
      + `--cert tls/control-function.pem --key tls/control-function-key.pem --credentials ${credentials}`);
    console.info(built);
    expect(built.warnings).toEqual([]);
    const zip = join(tier.media, 'control.zip');
    const content = execFileSync('unzip', ['-p', zip], { maxBuffer: 2 ** 28 });
    const { files } = JSON.parse(readFileSync(h1.path(credentials), 'utf8')) as { files: Record<string, string> };
    for (const name of ['key.pem', 'payload-keys.json']) {
      const secret = /[\w+/-]{40,}/.exec(files[name] ?? '')![0];
      expect(content.includes(secret), name).toBe(false);
    }
    expect(await h1.run(`stat -c %a ${credentials}`)).toBe('600\n');
    execFileSync('unzip', ['-q', zip, '-d', h1.path(folder)]);
    await h1.run(`test -x ${folder}/native/target/release/novacron-replica`);
  }, stepMsMax);

  it('keeps the current build while the provider or the controller is off', async () => {
    const before = await currentBuild();
    expect(await h1.novacron(register)).toMatchObject({
      failure: { code: 'serverless/refused', detail: expect.stringContaining('compute_providers.enabled') } });
    await configureTemporal({ 'workercontroller.compute_providers.enabled': ['subprocess'] });
    // Temporal's user may not read the credentials yet.
    expect(await h1.novacron(`${register} --timeout 20s`)).toMatchObject({
      failure: { code: 'serverless/not-invoked', detail: expect.stringContaining(`/opt/novacron/node_modules/.bin/node ${folder}/`) } });
    await expect.poll(invocations, { timeout: stepMsMax, interval: 2_000 }).toEqual([]);
    await h1.run(`chown novacron-temporal ${credentials}`);
    expect(await h1.novacron(`${register} --timeout 60s`)).toMatchObject({
      failure: { code: 'serverless/not-invoked', detail: expect.stringContaining('workercontroller.enabled') } });
    expect(await h1.novacron(`${register} --build-id ${before}`)).toMatchObject({
      failure: { code: 'serverless/refused', detail: expect.stringContaining('belongs to other workers') } });
    expect(await currentBuild()).toBe(before);
  }, stepMsMax);

  it('migrates a guest from zero workers', async () => {
    await configureTemporal({ 'workercontroller.enabled': true, 'workercontroller.compute_providers.enabled': ['subprocess'] });
    console.info(await h1.run(`novacron ${register} 2>&1`));
    expect(await h1.novacron(register)).toMatchObject({ change: 'unchanged', isCurrent: true });
    expect(await h1.novacron(`${register}.other`)).toMatchObject({ failure: { code: 'serverless/refused' } });
    await h1.run(`novacron vm create web --image ${await tier.placeSmallGuest()} --memory 192M --host h1`);
    await h1.run('systemctl disable --now novacron-control');
    expect(await h1.run('novacron services start')).not.toContain('control');
    expect((await h1.attempt('systemctl is-active novacron-control')).stdout).toContain('inactive');
    await tier.guestAddress();
    await expect.poll(async () => {
      const running = await invocations();
      if (running.length > 0) await h1.attempt(`kill ${running.map(([pid]) => pid).join(' ')}`);
      return running;
    }, { timeout: stepMsMax, interval: 1_000 }).toEqual([]);

    const starters = new Map<string, string>();
    let isMigrating = true;
    const migrating = h1.novacron<{ workflowId: string }>('migrate web --to h2 --watch').finally(() => { isMigrating = false; });
    await expect.poll(async () => {
      for (const [pid, starter] of await invocations()) starters.set(`${pid}@subprocess:h1`, starter);
      return isMigrating;
    }, { timeout: stepMsMax, interval: 1_000 }).toBe(false);
    const result = await migrating;
    expect(result).toMatchObject({ outcome: 'completed', target: 'h2' });
    const workers = await workersOf(result.workflowId);
    console.info({ workers, starters, result: JSON.stringify(result) });
    expect(new Set(workers.map((identity) => starters.get(identity)))).toEqual(new Set(['temporal-server']));
    expect((await h1.novacron('status'))['parts']).toContainEqual(expect.objectContaining({ name: 'control', problem: null }));
    expect(await h1.failedUnits()).toEqual([]);
  }, stepMsMax);

  it('is invoked through the provider aws-lambda at a mock of AWS, with its keys from a secret', async () => {
    expect(await h1.novacron('serverless package /media/lambda.zip --build-id lambda-1 --credentials /root/secret.json'))
      .toMatchObject({ warnings: [expect.stringContaining('nothing renews')] });
    execFileSync('unzip', ['-q', join(tier.media, 'lambda.zip'), '-d', h1.path('/opt/task')]);
    copyFileSync(new URL('../../support/lambda-platform.ts', import.meta.url), h1.path('/opt/platform.mts'));
    await h1.run(`install -m 644 /root/secret.json /opt/secret.json
      systemd-run --unit lambda -p User=nobody -p ProtectSystem=strict -p PrivateTmp=yes -p Restart=always \\
        /opt/novacron/node_modules/.bin/node /opt/platform.mts 4566 /opt/task /opt/secret.json ${arn} shibboleth
      mkdir -p /etc/systemd/system/novacron-temporal.service.d
      cat > /etc/systemd/system/novacron-temporal.service.d/aws.conf
      systemctl daemon-reload`, `[Service]
Environment=AWS_ENDPOINT_URL=http://127.0.0.1:4566 AWS_EC2_METADATA_DISABLED=true AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test\n`);
    await configureTemporal({ 'workercontroller.enabled': true, 'workercontroller.compute_providers.enabled': ['subprocess', 'aws-lambda'] });
    expect(await h1.novacron(`${registerLambda} --external-id wrong`)).toMatchObject({
      failure: { code: 'serverless/refused', detail: expect.stringContaining('AccessDenied') } });
    expect(await h1.novacron(`${registerLambda} --external-id shibboleth`)).toMatchObject({ change: 'created', isCurrent: true });
    const result = await h1.novacron<{ workflowId: string }>('migrate web --to h1 --watch');
    expect(result).toMatchObject({ outcome: 'completed', target: 'h1' });
    const workers = await workersOf(result.workflowId);
    expect(new Set(workers.map((identity) => identity.replace(/^request-\d+@/, '')))).toEqual(new Set([arn]));
  }, stepMsMax);
});
