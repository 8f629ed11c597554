/** Input beyond the limits of docs/reference/input-limits.md. As a program, it tries one case. */
import { truncateSync } from 'node:fs';
import { connect } from 'node:net';
import { Readable } from 'node:stream';
import { gzipSync, zstdCompressSync } from 'node:zlib';
import { fileWith, serve, serveHttp, tarOf } from './target.ts';
import { folderOf } from './targets/clouds.ts';
import { staging } from './targets/imports.ts';
import { targets } from './targets/index.ts';
import { fileAnswer } from './targets/transfers.ts';

type Try = () => Promise<unknown>;
const mib = 1 << 20;

const endless = (fill: string, chunkBytes = 64 << 10): Readable => Readable.from((function* () {
  for (;;) yield Buffer.alloc(chunkBytes, fill, 'latin1');
})());
const endlessSocket = (fill: string): Promise<string> => serve('endless', (socket) => endless(fill).pipe(socket));

const endlessServer = (): Promise<string> => serveHttp((response) => endless(' ').pipe(response));

/** Sparse, and larger than the memory cap. */
function hugeFile(start: Buffer | string, name?: string): string {
  const path = fileWith(start, name);
  truncateSync(path, 4 * 2 ** 30);
  return path;
}

/** Through the entry point of a fuzz target. */
const give = (target: string, input: () => string | Promise<Buffer>): Try => async () =>
  (await targets[target]!()).parse(Buffer.from(await input()));

const apply = (text: () => string): Try => async () => {
  const { parseDocuments, refuseProblems } = await import('../../client/apply/documents.ts');
  refuseProblems((await parseDocuments([{ path: 'input', text: text() }])).problems);
};

const lines = (count: number, line: (index: number) => string): string =>
  Array.from({ length: count }, (_, index) => line(index)).join('\n');
const aliasBomb = (): string => `a0: &a0 [x]\n${lines(30, (at) => `a${at + 1}: &a${at + 1} [${`*a${at},`.repeat(9)}]`)}`;
const nested = (depth: number, inner = ''): string => '['.repeat(depth) + inner + ']'.repeat(depth);
const tooDeep = /input\/invalid.*more than 100 levels/;

/** 2 GiB once expanded. */
const gzipBomb = (): Buffer => Buffer.concat(Array<Buffer>(2_048).fill(gzipSync(Buffer.alloc(mib, ' '))));

/** A migration's peer that repeats a message and reads nothing. */
const flood = (message: object): Try => async () => {
  const { PeerLink } = await import('../../runners/host/migration/peer-link.ts');
  const frames = Buffer.concat(Array<Buffer>(1_000).fill((await import('../../lib/rpc/frames.ts')).encodeFrame(message)));
  const path = await serve('flood', (socket) => endless(frames.toString('latin1'), frames.length).pipe(socket.pause()));
  throw await new PeerLink(connect(path) as never).gone;
};

/** By name: the refusal, and what provokes it. */
export const beyondLimits: Readonly<Record<string, readonly [RegExp, Try]>> = {
  'a huge spec': [/input\/invalid.*262144 bytes/, async () =>
    (await import('../../lib/input-file.ts')).readInputFile(hugeFile(' '.repeat(mib)))],
  'a spec of deep YAML': [tooDeep, give('spec-file', () => '- '.repeat(100_000))],
  'a spec of deep JSON': [tooDeep, give('spec-file', () => `{"a":${nested(100_000)}}`)],
  'a spec that aliases make deep': [tooDeep, give('spec-file', () =>
    `a0: &a0 x\n${lines(3, (at) => `a${at + 1}: &a${at + 1} ${nested(90, `*a${at}`)}`)}`)],
  'a spec with an alias bomb': [/input\/invalid.*4 MiB/, give('spec-file', aliasBomb)],
  'a spec with a merge bomb': [/input\/invalid.*4 MiB/, give('spec-file', () =>
    `a0: &a0 {}\n${lines(30, (at) => `a${at + 1}: &a${at + 1} {<<: [${`*a${at},`.repeat(9)}]}`)}`)],
  'a spec with a bomb of empty lists': [/input\/invalid.*4 MiB/, give('spec-file', () => aliasBomb().replace('[x]', '[]'))],
  'a deep value of an edit': [tooDeep, give('vm-edit', () => `names=${nested(60_000)}`)],
  'an edit with an alias bomb': [/input\/invalid.*4 MiB/, give('vm-edit', () => `names={${aliasBomb().replaceAll('\n', ', ')}}`)],
  'too much to apply': [/input\/invalid.*16 MiB/, apply(() => '\n'.repeat(17 * mib))],
  'a long document': [/input\/invalid.*1 MiB/, apply(() => '- a\n'.repeat(3 * mib))],
  'a deep document': [tooDeep, apply(() => '['.repeat(mib))],
  'a document with an alias bomb': [/input\/invalid.*4 MiB/, apply(aliasBomb)],
  'a document with many aliases': [/input\/invalid.*2000 aliases/, apply(() => `[&a x${', *a'.repeat(50_000)}]`)],
  'a million stray brackets': [/input\/invalid.*not YAML/, apply(() => ']'.repeat(mib))],
  'a million stray commas': [/input\/invalid.*not YAML/, apply(() => `[${','.repeat(mib - 2)}]`)],
  'an endless catalogue': [/input\/invalid.*262144 bytes/, async () =>
    (await import('../../client/catalogue/read.ts')).entriesAt(new URL(await endlessServer()))],
  'deep workflow input': [tooDeep, give('workflow-input', () => `["edit",{"vm":"a","changes":{"a":${nested(100_000)}}}]`)],
  'an endless request': [/api\/too-large.*1048576 bytes/, async () =>
    (await import('../../runners/api/request-input.ts')).readBytes(
      new Request('http://localhost', { method: 'POST', body: endless(' '), duplex: 'half' } as never), mib)],
  'a deep request': [/api\/too-large.*16 levels/, give('api-body', () => nested(500_000))],
  'a request of many values': [/api\/too-large.*100000 values/, give('api-body', () => `[${'0,'.repeat(500_000)}0]`)],
  'an endless description': [/input\/invalid.*8 MiB/, async () =>
    (await import('../../client/vm-import/imports.ts')).planImport('/dev/zero', {})],
  'XML of many elements': [/input\/invalid.*100000 elements/, give('ovf', () => `<domain>${'<a/>'.repeat(2e6)}</domain>`)],
  'XML of many attributes': [/input\/invalid.*100000 elements/, give('ovf', () => `<a ${lines(7e5, (at) => `a${at}=""`)}/>`)],
  'XML of many bare attributes': [/input\/invalid.*not well-formed/, give('ovf', () => `<a ${lines(1e6, (at) => `a${at}`)}/>`)],
  'deep XML': [/input\/invalid.*100 deep/, give('ovf', () => '<a>'.repeat(90_000) + '</a>'.repeat(90_000))],
  'XML of many namespaces': [/input\/invalid.*5000 namespace/, give('ovf', () => '<a xmlns:b="c">'.repeat(45_000) + '</a>'.repeat(45_000))],
  'XML with an entity bomb': [/input\/invalid.*DOCTYPE or entity/, give('ovf', () =>
    `<!DOCTYPE a [<!ENTITY e0 "x">${lines(30, (at) => `<!ENTITY e${at + 1} "${`&e${at};`.repeat(9)}">`)}]><a>&e30;</a>`)],
  'an OVA with a huge descriptor': [/input\/invalid.*8 MiB/, give('ova', () => tarOf([[{ name: 'a.ovf' }, ' '.repeat(9 * mib)]]))],
  'an OVA of many members': [/input\/invalid.*1000 members/, give('ova', () =>
    tarOf(Array.from({ length: 2_000 }, (_, at) => [{ name: `${at}` }])))],
  'a huge OVF manifest': [/vm\/image-refused.*1 MiB/, async () => (await staging()).verify(hugeFile('', 'a.mf'), 'a')],
  'a long Proxmox file': [/input\/invalid.*1048576 characters/, give('proxmox', () => `${'\n'.repeat(7 * mib)}a\ncores: 1`)],
  'many Proxmox settings': [/input\/invalid.*1000 settings/, give('proxmox', () => lines(70_000, (at) => `scsi${at}: a`))],
  'a long VMDK descriptor': [/vm\/image-refused.*1 MiB/, async () =>
    (await staging()).disk('a', fileWith(`version=1\ncreateType\n${'RW 1 ZERO\n'.repeat(mib)}`), { path: 'a' })],
  'a qcow2 image with a huge table': [/vm\/image-refused.*1 GiB/, async () => {
    const head = Buffer.alloc(104);
    for (const [at, value] of [[0, 0x514649fb], [4, 3], [20, 16], [36, 2 ** 28]] as const) head.writeUInt32BE(value, at);
    return (await staging()).disk('a', hugeFile(head), { path: 'a' });
  }],
  'an endless trace': [/input\/invalid.*256 MiB/, async () => (await import('../../lib/forecast/trace.ts')).readTraces('/dev/zero')],
  'a trace of many lines': [/input\/invalid.*10000000 lines/, async () =>
    (await import('../../lib/forecast/trace.ts')).readTraces(fileWith('\n'.repeat(100 * mib)))],
  'a long TSIG key': [/input\/invalid.*4096 characters/, give('keys-and-tokens', () => `tsig ${'/* '.repeat(mib)}`)],
  'an endless audit line': [/audit\/damaged.*64 MiB/, async () =>
    (await import('../../lib/audit/verify.ts')).linesOfFile('/dev/zero').next()],
  'a huge drill report': [/input\/invalid.*32 MiB/, async () =>
    (await import('../../lib/drill/report-files.ts')).verifyReportFile(hugeFile('{'), [])],
  'a deep drill report': [/drill\/signature.*100 levels/, give('drill-report', () => `{"report":${nested(100_000)}}`)],
  'a revocation list that expands': [/input\/invalid.*4194304 bytes/, give('revocations', () => ' '.repeat(32 * mib))],
  'a revocation list of many items': [/input\/invalid.*100000 items/s, give('revocations', () =>
    `{"version":1,"entries":[${'{},'.repeat(mib)}{}]}`)],
  'an endless line from a guest agent': [/vm\/agent.*4194304 bytes/, async () =>
    (await import('../../runners/hypervisor/qmp/guest-agent.ts')).askGuestAgent(await endlessSocket('['), 'guest-ping')],
  'endless lines from a guest agent': [/vm\/agent.*1000 lines/, async () =>
    (await import('../../runners/hypervisor/qmp/guest-agent.ts')).askGuestAgent(await endlessSocket('x\n'), 'guest-ping')],
  'an endless line from QEMU': [/vmm\/protocol.*4194304 bytes/, async () =>
    (await import('../../runners/hypervisor/qmp/client.ts')).QmpClient.connect({ socketPath: await endlessSocket('[') })],
  'an endless NBD reply': [/disk\/mirror.*limit 65536/, async () =>
    new (await import('../../runners/host/offline/nbd-writer.ts')).NbdWriter(await endlessSocket('\xff')).open()],
  'an endless frame of an offline migration': [/link\/lost.*limit \d+/, async () =>
    new (await import('../../runners/host/offline/file-link.ts')).FileLink(connect(await endlessSocket('\xff')) as never).next()],
  'an image that expands': [/link\/lost.*announced 4 bytes/, give('transfer-answers', async () =>
    fileAnswer(zstdCompressSync(Buffer.alloc(32 * mib))))],
  'a long boot file': [/preflight\/boot-file.*than 4 bytes/, give('transfer-answers', async () =>
    fileAnswer(Buffer.alloc(mib, 'kernel')))],
  'a huge store of UEFI variables': [/preflight\/boot-file.*64 MiB/, async () =>
    (await import('../../runners/hypervisor/boot-files.ts')).receiveBootFiles(
      {} as never, { bootFiles: [], firmwareVarsBytes: 2 ** 53 } as never, {} as never)],
  'a long answer of guestfish': [/files\/helper.*8388608 bytes/, give('guestfish', () => `list-devices>${'a\n'.repeat(5 * mib)}`)],
  'a list of pieces that expands': [/cloud\/unknown-outcome.*256 MiB/, async () =>
    (await import('../../cloud-adapters/gcp/manifest.ts')).readManifest(folderOf(gzipBomb()), 'a')],
  'an export that claims a huge index': [/cloud\/unknown-outcome.*256 MiB/, give('gcp-export', () => '\0\0\0\x01\0\0\0\0')],
  // These have no code: a peer loses its connection or its call, and Temporal fails the task.
  'endless messages of a migration': [/1000 messages/, flood({ version: 1, kind: 'stopping' })],
  'endless pings of a migration': [/1048576 bytes unread/, flood({ version: 1, kind: 'ping', sentMs: 0 })],
  'an endless call to Temporal': [/8388608 bytes/, async () =>
    (await import('../../infra/temporal/host-proxy.ts')).readMessage(endless('\0'))],
  'a call to Temporal that expands': [/8388608 bytes/, give('temporal-front', async () =>
    Buffer.concat([Buffer.of(0, 1, 0, 0, 0, 0), gzipBomb()]))],
  // A heartbeat whose details are 6 MiB of empty payloads.
  'a call to Temporal of many fields': [/100000 fields/, give('temporal-front', async () =>
    Buffer.concat([Buffer.alloc(6), Buffer.from('1280808003', 'hex'), Buffer.alloc(6 * mib, '0a00', 'hex')]))],
  'an endless control frame': [/FrameError.*limit 262144/, async () =>
    (await import('../../lib/rpc/exchange.ts')).readMessage(connect(await endlessSocket('\xff')))],
  'a payload that claims to expand': [/ValueError.*limit 33554432/, give('payload', () => `\x01\x01${'~'.repeat(40)}`)],
  'an endless answer of the API': [/api\/unreachable.*256 MiB/, async () =>
    (await import('../../client/api/api-caller.ts')).callApi({ url: await endlessServer() }, { route: 'GET /', token: 'a' })],
  'an endless answer of Prometheus': [/rollout\/refused.*16 MiB/, async () =>
    (await import('../../runners/control/rollout/prometheus.ts')).highestSample(await endlessServer(), 'up')],
};

if (import.meta.main) {
  console.log(await beyondLimits[process.argv[2]!]![1]().then(() => 'accepted', String));
  process.exit();
}
