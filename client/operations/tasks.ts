/** Long operations of any kind. The API server knows who started them, and for which project. */
import { pathParameters } from '../../contracts/api/requests.ts';
import { change, runningOperations } from '../../contracts/api/resources.ts';
import { servedOperation } from '../definition.ts';
import { required } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';

export const listOperations = servedOperation({
  route: 'GET /v1/operations', command: 'task list', summary: 'List the newest running operations',
  access: 'read', resource: 'projects', inProjects: true, output: runningOperations,
});

/** Migrations, drills and the like have their own operations, with their own rights. */
export const cancelCreation = servedOperation({
  route: 'POST /v1/operations/{operation}/cancel', command: 'task cancel <operation>',
  summary: 'Cancel the creation or the encryption of a VM, and remove what it has made',
  access: 'operate', resource: 'operation', inProjects: true, output: change,
  input: { operation: required({ ...kinds.checked(pathParameters.operation), json: null }) },
});
