/**
 * Keeps copies of the cluster's backups, which this host cannot decrypt. Operators reach them by
 * HTTP on the peer port; client/host-status/backup-copies.ts is the other side.
 */
import { readFile } from 'node:fs/promises';
import { createServer, type IncomingMessage } from 'node:http';
import { json } from 'node:stream/consumers';
import { Gauge, type Registry } from 'prom-client';
import { CodedError } from '../../contracts/failures.ts';
import { codedErrorOf } from '../../contracts/foreign-errors.ts';
import { backupCopiesProtocol, backupNote } from '../../contracts/status/cluster-backup.ts';
import type { BackupNote, StoredBackup } from '../../contracts/status/cluster-backup.ts';
import { BackupStore } from '../../lib/cluster-backup/store.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import type { SidePeers } from './migration/peer-link.ts';

const idleTimeoutMs = 60_000;
const noteBytesMax = 1 << 20;

interface Holder {
  readonly config: { readonly stateDir: string; readonly tls: { readonly certPath: string } };
  readonly revoked: RevocationList;
}

async function answer({ config, revoked }: Holder, request: IncomingMessage): Promise<object> {
  const store = BackupStore.ofHost(config.stateDir);
  const [, kind = '', name = ''] = (request.url ?? '').split('/');
  const bytes = Number(request.headers['content-length']);
  const route = `${request.method} ${kind}`;
  if (route === 'GET backups') return store.describe();
  if (route === 'GET credentials') {
    return { certPem: await readFile(config.tls.certPath, 'utf8'), revoked: revoked.packed() };
  }
  await store.create();
  if (route === 'PUT backups' && bytes > 0) await store.add(name, request, { bytes });
  else if (route === 'DELETE backups') await store.remove(name);
  else if (route === 'PUT note' && bytes <= noteBytesMax) {
    await store.writeNote(backupNote.parse(await json(request)));
  } else throw new CodedError('input/invalid', 'not a request about cluster backups');
  return {};
}

export const backupCopyServer = (holder: Holder): SidePeers => ({
  protocol: backupCopiesProtocol, role: 'operator', connectionCountMax: 32,
  take(socket) {
    // A large backup on a slow link may take any time, as long as it moves.
    createServer({ requestTimeout: 0 }, (request, response) => {
      answer(holder, request).then((body) => response.end(JSON.stringify(body)), (error) => {
        const { code, detail } = codedErrorOf(error);
        response.writeHead(500).end(JSON.stringify({ code, detail }));
      });
    }).setTimeout(idleTimeoutMs).emit('connection', socket);
  },
});

export function registerBackupMetrics(
  registry: Registry, config: { readonly stateDir: string },
): void {
  const age = (name: string, help: string, of: (note: BackupNote) => StoredBackup | null) =>
    new Gauge({
      name, help, registers: [registry],
      async collect() {
        const note = await BackupStore.ofHost(config.stateDir).readNote();
        if (note === null) return this.remove();
        this.set(Math.round((Date.now() - (of(note)?.takenAtMs ?? -Infinity)) / 1_000));
      },
    });
  age('novacron_cluster_backup_age_seconds',
    'Age of the newest cluster backup that this host knows of; absent before the first',
    ({ newest }) => newest);
  age('novacron_cluster_backup_off_machine_age_seconds',
    'Age of the newest cluster backup that has left the first machine; +Inf if none has',
    ({ newestOffMachine }) => newestOffMachine);
}
