/** `novacron cluster key …`: rotates the cluster key, and has Vault or a KMS wrap it. */
import { resolve } from 'node:path';
import { Option, type Command } from 'commander';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import {
  clusterKeyId, clusterKeyPath, readClusterKeys, withNewKey, writeClusterKeys, type ClusterKeys,
} from '../../../infra/cluster/backup/cluster-key.ts';
import {
  keyWrapper, wrapperText, type KeyWrapper,
} from '../../../infra/cluster/backup/key-wrapping.ts';
import { hasGrown } from '../../../lib/control-plane/machine-list.ts';
import { withLockFile } from '../../../lib/lock-file.ts';
import { readCount, type Context } from '../../context.ts';
import { unaudited } from '../../offer.ts';
import { done, type CommandResult } from '../../output.ts';
import { openMachine } from '../cluster.ts';

interface Place {
  readonly dir?: string;
}

interface WrapFlags extends Place {
  readonly hook?: string;
  readonly vault?: string;
  readonly vaultKey?: string;
  readonly vaultMount: string;
  readonly vaultNamespace?: string;
  readonly tokenFile?: string;
  readonly caFile?: string;
}

function wrapperOf({ world }: Context, flags: WrapFlags): KeyWrapper {
  const path = (text?: string) => text && resolve(world.workingDirectory, text);
  const { hook, vault: url, vaultKey: key, vaultMount: mount, vaultNamespace: namespace } = flags;
  if (hook === undefined && [url, key, flags.tokenFile].includes(undefined)) {
    throw new CodedError('input/invalid', 'pass --hook, or --vault, --vault-key and --token-file');
  }
  const { data, error } = keyWrapper.safeParse(hook === undefined ? {
    kind: 'vault', url, mount, key, namespace,
    tokenPath: path(flags.tokenFile), caPath: path(flags.caFile),
  } : { kind: 'hook', programPath: path(hook) });
  if (error === undefined) return data;
  throw new CodedError('input/invalid', z.prettifyError(error));
}

function shown(path: string, { keys, wrapper }: ClusterKeys, ...more: string[]): CommandResult {
  const keyIds = keys.map(clusterKeyId);
  return done({ path, keyIds, wrapper },
    `${path}${wrapper === null ? ' is not wrapped' : ` is wrapped by ${wrapperText(wrapper)}`}`,
    ...keyIds.map((id, at) => `  ${id} ${at === 0 ? 'encrypts' : 'opens older backups'}`), ...more);
}

async function change(
  context: Context, place: Place, edit: (old: ClusterKeys) => ClusterKeys, advice: string,
): Promise<CommandResult> {
  const { layout } = await openMachine(context, place);
  const path = clusterKeyPath(layout);
  const changed = await withLockFile(`${path}.lock`, async () => {
    const next = edit(await readClusterKeys(path));
    await writeClusterKeys(layout, next);
    return next;
  });
  return shown(path, changed, advice,
    ...hasGrown(layout.etc) ? ['Copy it to the same path on the other control machines too.'] : []);
}

export function addClusterKeyCommands(cluster: Command, context: Context): void {
  const { act } = context;
  const key = cluster.command('key').description('rotate or wrap the key of the backups');
  const command = (name: string, description: string): Command => key.command(name)
    .description(description).option('--dir <dir>', 'as given to `init` or `join`');
  act(unaudited(command('show', 'check that the key file opens, and list its keys')),
    async (place: Place) => {
      const path = clusterKeyPath((await openMachine(context, place)).layout);
      return shown(path, await readClusterKeys(path));
    });
  act(command('rotate', 'encrypt backups with a new key; the earlier keys still open theirs')
    .option('--keep <count>', 'keep only so many earlier keys'),
  ({ keep, ...place }: Place & { keep?: string }) => {
    const count = keep === undefined ? undefined
      : readCount({ text: keep, option: '--keep', min: 0, max: 127 });
    return change(context, place, (old) => withNewKey(old, count),
      'Copy this file off the cluster now: your earlier copy does not open the next backup.');
  });
  act(command('wrap', "store the keys encrypted by Vault's transit engine, or by a program")
    .addOption(new Option('--hook <program>', 'a program that takes `wrap` or `unwrap`')
      .conflicts('vault'))
    .option('--vault <url>', 'address of Vault or OpenBao')
    .option('--vault-key <name>', 'name of the transit key')
    .option('--vault-mount <path>', 'path of the transit engine', 'transit')
    .option('--vault-namespace <name>', "Vault's namespace")
    .option('--token-file <file>', "file with Vault's token, which is read at each use")
    .option('--ca-file <file>', "authority of Vault's certificate, if it is private"),
  (flags: WrapFlags) => {
    const wrapper = wrapperOf(context, flags);
    return change(context, flags, (old) => ({ ...old, wrapper }),
      'Keep a copy of this file off the cluster. A restore with it needs that service too.');
  });
  act(command('unwrap', 'store the keys as plain digits again'), (place: Place) =>
    change(context, place, (old) => ({ ...old, wrapper: null }),
      'Keep a copy of this file off the cluster.'));
}
