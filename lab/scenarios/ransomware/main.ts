/**
 * Ransomware: a guest's files are scrambled, and its host's credentials are used against the lab's
 * locked bucket. A clean cluster then restores the VM and one file from the bucket's past.
 */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '../../../contracts/failures.ts';
import { probeAccelerator } from '../../../lib/kvm/accelerator.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { OutsideClient } from '../../client/outside-client.ts';
import { runCommand } from '../../command.ts';
import { demoAddress, demoVm, prepareGuest, type DemoGuest } from '../../demo/guests.ts';
import { commandIn } from '../../processes.ts';
import { startLockedBucket, type LockedBucket } from '../../stores/locked-bucket.ts';
import { RecoverySites, repository, type Site } from '../dr/recovery-sites.ts';
import type { ScenarioContext, ScenarioResult } from '../scenario.ts';
import type { Damage } from './damage.ts';

const writingMs = 3_000;
const past = 'before';
const scramble = 'EVAL "for _, key in ipairs(redis.call(\'keys\', \'*\')) do '
  + 'redis.call(\'set\', key, redis.sha1hex(key)) end" 0';

interface Show extends ScenarioContext {
  readonly sites: RecoverySites;
  readonly main: Site;
  readonly clean: Site;
  readonly bucket: LockedBucket;
  readonly guest: DemoGuest;
  readonly clients: OutsideClient[];
  /** Random text that the guest saves in a file. It is too short for Redis to compress. */
  readonly letter: string;
}

async function connectClient({ clean: { lab }, guest, clients }: Show): Promise<OutsideClient> {
  const namespace = lab.plan.clientNamespace;
  // A restored copy has a new MAC address.
  await runCommand(['ip', '-n', namespace, 'neigh', 'flush', 'all']);
  const client = await OutsideClient.whenGuestAnswers(
    { labId: lab.id, namespace, address: demoAddress, echoEveryMs: 1_000 }, guest.bootMsMax);
  clients.push(client);
  return client;
}

async function protect(show: Show): Promise<OutsideClient> {
  const { sites, main, bucket, guest, letter, tell } = show;
  await main.run('repository', 'add', repository, ...bucket.addArguments, '--bandwidth', '200Mbit');
  await main.run('vm', 'create', '--spec', main.file('spec', guest.spec));
  const writer = await connectClient(show);
  await sites.askRedis(demoAddress, `SET letter ${letter}\r\nSAVE`);
  await main.run('protect', demoVm, '--to', repository, '--rpo', '5s');
  await writer.startWriting();
  await sleep(writingMs);
  await writer.stopWriting();
  await main.run('backup', demoVm);
  await main.run('schedule', 'trigger', `maintain-${repository}`, '--watch');
  tell(`${demoVm} runs Redis, and is protected in a locked bucket`);
  return writer;
}

async function damage({ sites, main, bucket, tell }: Show, writer: OutsideClient) {
  await sites.askRedis(demoAddress, `${scramble}\r\nSAVE\r\nBGREWRITEAOF`);
  await main.run('backup', demoVm);
  const writesScrambled = (await writer.lostWriteTimes()).length;
  tell(`${writesScrambled} records are scrambled in the guest's files, and that is replicated`);
  const program = [process.execPath, scriptPath('lab/scenarios/ransomware/damage.ts')];
  const done = JSON.parse(await runCommand(commandIn(main.lab.host(1).namespace, program),
    { input: JSON.stringify(bucket.hosts), timeoutMs: 300_000 })) as Damage;
  tell(`the host's credentials have sealed the history, overwritten ${done.objectsOverwritten} of `
    + `${done.objectsTried} objects and hidden ${done.objectsHidden}`);
  const { failure } = await main.attempt('points', demoVm);
  await main.powerOff();
  return { writesScrambled, ...done, presentFailure: failure?.code ?? null };
}

async function restore(show: Show, asOf: string): Promise<void> {
  const { clean, bucket, tell } = show;
  await clean.run('repository', 'add', past, ...bucket.hostArguments, '--as-of', asOf);
  await clean.run('restore', demoVm, '--from', past, '--point', 'latest', '--as', demoVm, '--wait');
  await clean.run('vm', 'connect', demoVm);
  await connectClient(show);
  tell(`a clean cluster runs ${demoVm} from the bucket as it was at ${asOf}`);
}

async function fetchFile({ clean, letter, tell }: Show): Promise<boolean> {
  const output = join(clean.lab.directories.data, 'dump.rdb');
  const { ok, failure } = await clean.attempt(
    'files', 'get', demoVm, '/redis/dump.rdb', '--from', past, '--output', output);
  tell(ok ? 'fetched /redis/dump.rdb' : `no file was fetched: ${failure?.detail}`);
  return ok && readFileSync(output).includes(letter);
}

async function play(context: ScenarioContext, sites: RecoverySites, clients: OutsideClient[]) {
  const { options, tell } = context;
  const { accelerator } = await probeAccelerator();
  const link = { rateBytesPerSecond: options.rate, rttMs: options.rttMs, lossShare: 0 };
  const [main, clean, bucket] =
    await sites.start({ accelerator, link }, (place) => startLockedBucket(place, 2));
  const guest = await prepareGuest(main.lab, options, tell);
  const letter = randomBytes(8).toString('base64');
  const show = { ...context, sites, main, clean, bucket, guest, clients, letter };
  const writer = await protect(show);
  const { ackedWrites } = await writer.report();
  // The store's times are whole seconds.
  await sleep(1_000);
  const asOf = new Date().toISOString();
  const damaged = await damage(show, writer);
  await restore(show, asOf);
  return {
    accelerator, asOf, ackedWrites, ...damaged,
    // Every write was acknowledged before the last point that precedes `asOf`.
    writesLostBeforePoint: (await writer.lostWriteTimes()).length,
    fileRestored: await fetchFile(show),
  };
}

export async function run(context: ScenarioContext): Promise<ScenarioResult> {
  if (context.options.guest !== 'small' || context.options.disk === 0) {
    throw new CodedError('input/invalid', 'this scenario needs the small guest with a disk');
  }
  const [sites, clients] = [await RecoverySites.raise(), new Array<OutsideClient>()];
  const leave = (): void => void sites.lower().finally(() => process.exit(130));
  process.once('SIGINT', leave).once('SIGTERM', leave);
  const seen = await play(context, sites, clients).finally(async () => {
    await Promise.all(clients.map((client) => client.close()));
    await sites.lower();
  });
  const isRight = seen.writesScrambled > 0 && seen.writesLostBeforePoint === 0 && seen.fileRestored;
  return { outcome: isRight ? 'completed' : 'failed', ...seen };
}
