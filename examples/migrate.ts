// Live-migrates a VM and prints its downtime. In a checkout: node --conditions=source FILE VM HOST
import { connect } from 'novacron';

const [vm = 'db', to = 'h2'] = process.argv.slice(2);
const novacron = await connect();
const { figures } = await novacron.migrate(vm, {
  to, onProgress: ({ percent, phase }) => console.log(`${percent} % ${phase}`),
});
console.log(`${vm} runs on ${to} after ${figures.downtimeMs.toFixed(1)} ms of downtime`);
await novacron.close();
