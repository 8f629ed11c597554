/**
 * The command `novacron-relay`. The native relay reads only plain JSON, so this reads the host's
 * configuration as the runner does, and then becomes the relay.
 */
import { z } from 'zod';
import { pathField, tlsField } from '../../contracts/input/fields.ts';
import { configOrExit } from '../../lib/config-exit.ts';
import { readConfigFile } from '../../lib/input-file.ts';
import { nativeProgram } from '../../lib/installation.ts';

const schema = z.object({ tls: tlsField, revokedPath: pathField.optional() });
const [relay, words] = [nativeProgram('relay'), process.argv.slice(2)];

// It prints its usage without a configuration.
if (!words.includes('--socket')) process.execve!(relay, [relay, ...words], process.env);

const at = words.slice(0, -1).indexOf('--host');
const path = at < 0 ? '/etc/novacron/host.json' : words.splice(at, 2)[1]!;
const credentials = JSON.stringify(configOrExit(() => readConfigFile({ path, schema })));
// Through a pipe, so that no file is left behind.
const script = 'exec "$@" --host <(printf %s "$0")';
process.execve!('/bin/bash',
  ['bash', '--norc', '-c', script, credentials, relay, ...words], process.env);
