/** What an import asks of a cluster before it creates the VM. */
import type { ClientContext } from '../../client/context.ts';

export const contextWithImages = (directory: () => string) => ({ closed: new AbortController().signal, backend: {
  config: async () => ({ hosts: { h1: { imageDirectories: [directory()] } } }),
  ledger: async () => ({ readVm: async () => null, listVms: async () => [],
    listHosts: async () => [{ facts: { name: 'h1', segments: ['lab'], features: ['guest-hardware'], cpuFlags: [] } }] }),
} }) as unknown as ClientContext;
