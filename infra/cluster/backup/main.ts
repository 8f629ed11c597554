/**
 * One scheduled backup: `node infra/cluster/backup/main.ts [DIR]`. Unlike the command, it fails
 * only if no backup was written, and leaves no record in the audit log.
 */
import { pino, stdTimeFunctions } from 'pino';
import { layoutOf, readMachine } from '../machine.ts';
import { reasonOf } from './copies.ts';
import { takeBackup } from './take.ts';

const logger = pino({ base: { process: 'backup' }, timestamp: stdTimeFunctions.isoTime });
try {
  const machine = readMachine(layoutOf(process.argv[2] ?? null));
  if (machine === null) throw new Error('`novacron init` has not set this machine up');
  const { path, bytes, copies, warnings, isKeyNew, keyPath } =
    await takeBackup(machine, (line) => logger.debug(line));
  for (const warning of warnings) logger.warn(warning);
  if (isKeyNew) logger.warn({ keyPath }, 'a new cluster key; keep a copy of it off the cluster');
  logger.info({ path, bytes, copies: copies.map(({ location }) => location) }, 'backed up');
} catch (error) {
  logger.error({ reason: reasonOf(error) }, 'no backup was written');
  process.exitCode = 1;
}
