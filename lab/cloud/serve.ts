/** A test cloud as a process: serve.ts PROVIDER DIRECTORY ADDRESS. */
import { once } from 'node:events';
import type { CloudProvider } from '../../contracts/cloud/config.ts';
import { startTestCloud } from './start.ts';

const [provider, directory = '', address = ''] = process.argv.slice(2);
const cloud = await startTestCloud({ provider: provider as CloudProvider, directory, address });
console.log(JSON.stringify({ msg: 'ready', config: cloud.config }));
await once(process, 'SIGTERM');
await cloud.stop();
