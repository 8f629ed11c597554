/** The operation table: every definition, and the routes that exist only over HTTP. */
import type { Definition } from '../../../client/definition.ts';
import * as definitions from '../../../client/operations/index.ts';
import { applyHandlers } from '../apply/handlers.ts';
import { proposalHandlers } from '../assistants/approve.ts';
import { handlersByDefinition, rowOfDefinition } from '../defined.ts';
import type { Operation } from '../operation.ts';
import { accessHandlers, accessOperations } from './access.ts';
import { auditHandlers, auditOperations } from './audit.ts';
import { chargebackHandlers } from './chargeback.ts';
import { clusterHandlers, receiveAlerts } from './cluster.ts';
import { consoleOperations } from './consoles.ts';
import { emailHandlers } from './email.ts';
import { uploadImage } from './images.ts';
import { poolHandlers } from './pools.ts';
import { createProjectVm, projectHandlers } from './projects.ts';
import { providerOperations } from './provider.ts';
import { recoveryHandlers, recoveryOperations } from './recovery.ts';
import { runHandlers, runOperations } from './runs.ts';
import { vmHandlers } from './vms.ts';

const handlers = handlersByDefinition([
  ...accessHandlers, ...auditHandlers, ...clusterHandlers, ...projectHandlers, ...recoveryHandlers,
  ...vmHandlers, ...emailHandlers, ...runHandlers, ...chargebackHandlers, ...poolHandlers,
  ...proposalHandlers(() => operations), ...applyHandlers(() => operations),
]);

export const operations: readonly Operation[] = [
  ...Object.entries<Definition>(definitions)
    .map(([id, definition]) => rowOfDefinition(id, definition, handlers.get(definition))),
  ...accessOperations, ...providerOperations, ...auditOperations, ...consoleOperations,
  ...recoveryOperations, ...runOperations, uploadImage, createProjectVm, receiveAlerts,
].toSorted((a, b) => a.path.localeCompare(b.path, 'en'));
