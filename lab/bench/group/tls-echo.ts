/** Sends back what it gets over the TLS of all links; forked by the benchmark, ends with it. */
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:tls';
import { serverTlsOptions } from '../../../lib/pki/tls.ts';

const [certPath = '', keyPath = '', caPath = ''] = process.argv.slice(2);
const server = createServer(serverTlsOptions({ certPath, keyPath, caPath }), (socket) => {
  socket.setNoDelay(true);
  socket.on('error', () => socket.destroy());
  socket.pipe(socket);
});
server.listen(0, '127.0.0.1', () => process.send?.((server.address() as AddressInfo).port));
process.once('disconnect', () => process.exit());
