/** The test cloud's AWS: EC2, the EBS direct APIs and Service Quotas behind one address. */
import { statSync } from 'node:fs';
import type { WireRequest } from '../test-cloud.ts';
import { json, randomHex, refuse, xml } from '../world.ts';
import type { Dialect, Protocol, Route, World } from '../world.ts';
import { Account, gib, region } from './account.ts';
import { computeActions, launch } from './compute.ts';
import { ebsRoute, jsonDialect } from './ebs.ts';
import { addNic, addVpc, networkActions } from './network.ts';
import { Query } from './query.ts';

const actions = { ...networkActions, ...computeActions };
const instanceType = 't3.micro';

const queryDialect: Dialect = {
  faults: {
    'throttle': [503, 'RequestLimitExceeded', 'Request limit exceeded.'],
    'server-error': [500, 'InternalError', 'An internal error has occurred'],
    'expired': [400, 'RequestExpired', 'Request has expired.'],
    'denied': [403, 'UnauthorizedOperation', 'You are not authorized to perform: %s'],
  },
  render: ({ status, code, message }) =>
    ({ status, body: xml('Response', { Errors: { Error: { Code: code, Message: message } } }) }),
};

function ec2Route(account: Account, { body, headers }: WireRequest): Route {
  const query = new Query(new URLSearchParams(body.toString()));
  const operation = query.get('Action') ?? '';
  const isTagging = query.list('TagSpecification').length > 0;
  return {
    operation, dialect: queryDialect,
    permissions: [`ec2:${operation}`, ...isTagging ? ['ec2:CreateTags'] : []],
    run() {
      if (!headers['authorization']?.includes(`/${region}/ec2/`)) {
        refuse(401, 'AuthFailure', 'Credential should be scoped to a valid region');
      }
      const action = actions[operation] ?? refuse(400, 'InvalidAction', `${operation} is unknown`);
      if (query.get('DryRun') === 'true') refuse(412, 'DryRunOperation', 'It would have succeeded');
      return { body: xml(`${operation}Response`, action(account, query)) };
    },
  };
}

export function awsProtocol(world: World): Protocol {
  const account = new Account(world);
  const asForeign = <T>(create: () => T): T => {
    const before = new Set(account.all());
    const result = create();
    for (const resource of account.all()) resource.isForeign ||= !before.has(resource);
    return result;
  };
  const subnet = asForeign(() =>
    account.add('subnet', { vpcId: addVpc(account).id, cidr: '10.0.0.0/20' }).id);
  const groups = account.all('security-group').map(({ id }) => id);
  const keys = { AccessKeyId: `TEST${randomHex(16)}`, SecretAccessKey: randomHex(40) };
  return {
    instanceType,
    credentials: { file: JSON.stringify(keys), proof: `Credential=${keys.AccessKeyId}/` },
    config: (common) => ({ provider: 'aws', region, subnet, securityGroups: [], ...common }),
    route(request) {
      if (request.url.pathname.startsWith('/snapshots')) return ebsRoute(account, request);
      if (request.headers['x-amz-target'] === undefined) return ec2Route(account, request);
      return {
        operation: 'GetServiceQuota', dialect: jsonDialect,
        permissions: ['servicequotas:GetServiceQuota'],
        run: () => json({ Quota: { Value: world.faults.vcpuQuota } }),
      };
    },
    leftovers: () => account.all()
      .filter((resource) => !resource.isForeign
        && !('end' in resource && resource.end === 'terminated'))
      .map(({ kind, id }) => `${kind} ${id}`),
    async createForeignVm(diskFiles) {
      const { id, machine } = asForeign(() => launch(account, {
        type: instanceType, isUefi: false, tags: () => [],
        nicId: addNic(account, subnet, groups).id,
        disks: diskFiles.map((file, index) => ({
          file, device: `/dev/xvd${'abcdefgh'[index]}`, lineage: randomHex(8), deletesWithVm: true,
          sizeGib: Math.ceil(statSync(file).size / gib),
        })),
      }));
      await machine.start();
      return id;
    },
  };
}
