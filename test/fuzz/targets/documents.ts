/** Files that users write, and the input of operations and workflows. */
import { readFileSync } from 'node:fs';
import type { z } from 'zod';
import type { Definition } from '../../../client/definition.ts';
import { fullSpec, samples } from '../../input/schema-samples.ts';
import { fileWith, valueParsers, type Targets } from '../target.ts';

const sample = (name: string): Buffer => readFileSync(new URL(`../../input/cases/${name}`, import.meta.url));

export const documentTargets: Targets = {
  'spec-file': async () => {
    const { readConfigFile } = await import('../../../lib/input-file.ts');
    const { vmRequest: schema } = await import('../../../contracts/input/vm-request.ts');
    return {
      seeds: [fullSpec, ...['yaml.yaml', 'comment.json', 'shared.json'].map((name) => sample(`spec-${name}`)),
        'name: &n web\nmemory: !!str 1G\nimage: ~/a\nlabels: {<<: {a: *n}, b: "c"}\ndescription: |\n  text\n'],
      parse: (input) => readConfigFile({ path: fileWith(input), schema }),
    };
  },
  'configuration': async () => {
    const { readConfigFile } = await import('../../../lib/input-file.ts');
    const { entriesOf } = await import('../../../client/catalogue/read.ts');
    // Each has its schema's name in `description`, which is ignored.
    const files: Record<string, [z.ZodType, readonly object[]]> = {
      host: [(await import('../../../runners/config.ts')).hostConfig, [JSON.parse(String(sample('host-good.json')))]],
      cli: [(await import('../../../client/operator-config.ts')).operatorConfig, samples['cli-config']],
      cloud: [(await import('../../../contracts/cloud/config.ts')).cloudConfig, samples.cloud],
      prices: [(await import('../../../contracts/cloud/cost.ts')).priceTable, samples['cloud-prices']],
      plan: [(await import('../../../contracts/recovery/plan.ts')).recoveryPlan, samples['recovery-plan']],
      experiment: [(await import('../../../contracts/health/experiment.ts')).experimentFile, samples.experiment],
    };
    return {
      seeds: [...samples.catalogue, ...Object.entries(files)
        .flatMap(([description, [, seeds]]) => seeds.map((seed) => ({ ...seed, description })))],
      parse(input) {
        const [schema] = Object.entries(files).find(([name]) => input.includes(`"description":"${name}"`))?.[1] ?? [];
        return schema ? readConfigFile({ path: fileWith(input), schema })
          : entriesOf([{ path: 'input', text: String(input) }], new URL('https://example.net'));
      },
    };
  },
  'apply-documents': async () => {
    const { parseDocuments } = await import('../../../client/apply/documents.ts');
    const { stringify } = await import('yaml');
    return {
      seeds: [...samples.apply, samples.apply.map((one) => stringify(one)).join('---\n'),
        '- &a {kind: RuleSet, name: a, allow: [icmp from any]}\n- <<: *a\n  name: b\n'],
      parse: async (input) => (await parseDocuments([{ path: 'input', text: String(input) }])).problems.length === 0,
    };
  },
  'operation-fields': async () => {
    const operations = await import('../../../client/operations/index.ts') as unknown as Record<string, Definition>;
    const { checkInput } = await import('../../../contracts/input/problems.ts');
    const { alternatives, fullInput } = await import('../../api/parity/samples.ts');
    const context = { world: { now: Date.now, randomText: () => 'a' }, optionName: String } as never;
    // Only fields are read; no operation runs. Many operations share a field.
    const byReader = new Map(Object.entries(operations).filter(([, { fields }]) => fields)
      .flatMap(([id, operation]) => Object.entries(fullInput(id, operation)).flatMap(([key, given]) => {
        const [{ json: schema, read }, seed] = [operation.fields[key]!, given ?? alternatives[key]?.[key]];
        if (schema === null || seed === undefined) return [];
        const parse = (value: unknown): unknown => value !== undefined && value !== null
          && [read(checkInput({ schema, value, source: key }) as never, key, context)];
        return [[read, [`${id}.${key}`, [parse, seed]]] as const];
      })));
    return valueParsers(Object.fromEntries(byReader.values()));
  },
  'workflow-input': async () => {
    const input = await import('../../../contracts/workflow-input.ts');
    const inRun = (parse: (raw: unknown, context: never) => unknown) =>
      (raw: unknown) => parse(raw, { runId: 'r1', isScheduled: true } as never);
    const [vm, host, policy] = ['db', 'h1', { deadline: '1h', bandwidth: '1Gbit', laneCount: '2' }];
    return valueParsers({
      migrate: [inRun(input.parseMigrateVmInput), { vm, target: host, request: 'a', policy }],
      evacuate: [inRun(input.parseEvacuateHostInput), { host, policy: { first: [vm], move: policy } }],
      rebalance: [inRun(input.parseRebalanceInput), { cooldown: '1h', limit: 2 }],
      edit: [inRun(input.parseEditVmInput), { vm, changes: { memory: '4G' } }],
      restore: [inRun(input.parseRestoreVmInput), { vm, point: '2027-01-05T14:30:00Z', as: 'copy' }],
      failover: [inRun(input.parseFailoverHostInput), { host, policy: { after: [{ vm, needs: 'a' }] } }],
    });
  },
  'api-body': async () => {
    const { readBody } = await import('../../../runners/api/request-input.ts');
    const caller = { spend: async () => undefined };
    return {
      seeds: [fullSpec, { text: '\\"[' }],
      parse: (input) => readBody({
        get: () => caller, req: { raw: new Request('http://localhost', { method: 'POST', body: new Uint8Array(input) }) },
      } as never, 1 << 20),
    };
  },
  'vm-edit': async () => {
    const { changeOf } = await import('../../../cli/commands/guest/change-text.ts');
    const { specRules, valueWarnings } = await import('../../../client/input/value-warnings.ts');
    const { editedRequest, specChanges } = await import('../../../contracts/guest/edit.ts');
    const spec = JSON.parse(String(sample('spec-good.json'))) as never;
    return {
      // No argument can hold a zero byte, so it separates them.
      seeds: ['memory=4G\0vcpuCount=2\0guestAgent=true', 'disks.data.size=+1G\0nics.eth0=', 'boot.order=[data]',
        'disks.logs={size: 1G, limits: {iops: 5}}', 'cpuTopology={cores: &n 2, "threads": *n}', 'names=[!!str a.example.net]'],
      parse(input) {
        const changes = Object.fromEntries(String(input).split('\0').map((word) => changeOf(word)));
        valueWarnings(changes, specRules);
        return specChanges.safeParse(changes).success && editedRequest(spec, changes);
      },
    };
  },
  'api-values': async () => {
    const { isTooDeep } = await import('../../../contracts/input/nesting.ts');
    const { auditedChanges, auditedInput } = await import('../../../contracts/api/audit.ts');
    const { applyCodec, codecBody } = await import('../../../lib/codec/remote-codec.ts');
    const { createPayloadCodec } = await import('../../../lib/codec/payload-codec.ts');
    const { readResume } = await import('../../../runners/api/apply/round.ts');
    const { bounded } = await import('../../../runners/api/assistants/answer.ts');
    const key = { id: 'k', key: Buffer.alloc(32) };
    const codec = createPayloadCodec({ newest: () => key, byId: () => key });
    const request = { spec: { name: 'a' }, url: 'https://a:b@example.net/?key=c', words: ['token=a'], changes: { a: { b: [1] } }, atMs: 1 };
    const plain = { payloads: [{ metadata: { encoding: 'YQ==' }, data: 'YQ==' }] };
    const inBody = (read: (value: object) => unknown) => (value: unknown) =>
      value instanceof Object && !isTooDeep(value, 16) && read(value);
    return valueParsers({
      audited: [inBody((value) => [auditedInput(value), auditedChanges(request, value)]), request],
      assistant: [inBody(bounded), request],
      resume: [inBody((value) => readResume(Buffer.from(JSON.stringify(value)).toString('base64url'))),
        [['VM/db', { action: 'create', state: 'failed', reason: 'a', started: ['a'] }]]],
      codec: [(value) => {
        const { data } = codecBody.safeParse(value);
        return data !== undefined && Promise.all([applyCodec(codec, 'encode', data), applyCodec(codec, 'decode', data)]);
      }, plain, await applyCodec(codec, 'encode', plain)],
    });
  },
};
