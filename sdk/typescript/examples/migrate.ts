/** Migrates a VM: `node migrate.ts VM HOST`. */
import { connect, wait } from 'novacron-sdk';

const [vm = '', to = ''] = process.argv.slice(2);
const api = connect(process.env['NOVACRON_API_URL']!, process.env['NOVACRON_API_TOKEN']!);
const params = { path: { vm } };

const started = await api.POST('/v1/vms/{vm}/migrate', { params, body: { to } });
await wait(api, started.data!, { onProgress: ({ percent = 0 }) => console.log(`${percent} %`) });
const { data } = await api.GET('/v1/vms/{vm}', { params });
console.log(`${vm} runs on ${data!.host}`);
