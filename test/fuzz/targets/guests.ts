/** What a guest, its files and its QEMU say. */
import { mkdirSync, rmSync } from 'node:fs';
import { Readable } from 'node:stream';
import { scratchPath, serve, tarOf, textParsers, withTarChecksums, type Targets } from '../target.ts';

export const guestTargets: Targets = {
  'guest-agent': async () => {
    const { askGuestAgent } = await import('../../../runners/hypervisor/qmp/guest-agent.ts');
    let said = '';
    const path = await serve('agent', (socket) => socket.on('data', (request) => {
      const id = /"id":(\d+)/.exec(String(request))?.[1];
      if (id !== undefined) socket.end(said.replace('ID', id), 'latin1');
    }));
    return {
      seeds: [Buffer.from('{"error":{"desc":"old"}}\n\xff{"return":ID}\n{"return":{"pid":7}}\n', 'latin1')],
      parse(input) {
        said = input.toString('latin1');
        return askGuestAgent(path, 'guest-ping');
      },
    };
  },
  'qmp': async () => {
    const { QmpClient } = await import('../../../runners/hypervisor/qmp/client.ts');
    let said: Buffer;
    const socketPath = await serve('qmp', (socket) => socket.end(said));
    return {
      seeds: [[
        { QMP: { capabilities: ['oob'], version: { qemu: { major: 10, minor: 0, micro: 0 } } } },
        { event: 'STOP', data: {}, timestamp: { seconds: 1, microseconds: 2 } },
        { id: 2, error: { class: 'GenericError', desc: 'no' } }, { id: 1, return: {} },
      ].map((line) => `${JSON.stringify(line)}\r\n`).join('')],
      async parse(input) {
        said = input;
        (await QmpClient.connect({ socketPath })).close();
      },
    };
  },
  'guest-text': async () => {
    const { parseGuestPath, rawOf, textOf } = await import('../../../lib/guest-files/names.ts');
    const { vmmOfCommand } = await import('../../../runners/hypervisor/vmm-processes.ts');
    return textParsers({
      command: [(text) => vmmOfCommand(text, '/memory'),
        `qemu\0-object\0{"mem-path":"/memory/db.${'a1'.repeat(16)}.ram"}\0`],
      fstab: [(await import('../../../lib/guest-files/fstab.ts')).parseFstab, 'UUID="a" /a\\040b btrfs subvol=@,rw 0 0\n# c\n'],
      path: [parseGuestPath, '/etc/\\xff', 'C:\\Users'],
      name: [(text) => textOf(rawOf(text)), 'ä\u202e\\'],
      facts: [(await import('../../../runners/host/cloud/guest-script.ts')).parseGuestFacts,
        'kernel 6.1\ndriver ena\nbootDriver nvme\ndevicePath /dev/vda\ntrue has_dhcp\nfixable a\n'],
    });
  },
  'guest-folder': async () => {
    const { unpackFolder } = await import('../../../lib/guest-files/unpack.ts');
    const { Meter } = await import('../../../lib/guest-files/output.ts');
    const folder = scratchPath('unpacked');
    return {
      // Inputs with symbolic links or `..` are left out: a fault would write to this machine.
      seeds: [await tarOf([[{ name: './', type: 'directory' }], [{ name: './a' }, 'text'],
        [{ name: './b', type: 'link', linkname: './a' }], [{ name: './c', type: 'fifo' }]])],
      async parse(input) {
        if (/\.\.|2[^]{100}ustar/.test(input.toString('latin1'))) return false;
        rmSync(folder, { recursive: true, force: true });
        mkdirSync(folder);
        // `withNewOutput` gives the errors of system calls their code.
        return unpackFolder(Readable.from([withTarChecksums(input)]), `${folder}/copy`, new Meter(folder, () => undefined))
          .catch((error: Error) => ('syscall' in error ? false : Promise.reject(error)));
      },
    };
  },
};
