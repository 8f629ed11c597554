/** Templates: the specs from which projects and pools make their VMs. */
import { hash } from 'node:crypto';
import { hostRulesOf, templateName, type ProjectEntry } from '../../contracts/api/project.ts';
import { CodedError } from '../../contracts/failures.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { templateRequest } from '../../contracts/input/vm-request.ts';
import type { VmRequest, VmSpecInput } from '../../contracts/input/vm-request.ts';

type Choices = { readonly vcpuCount?: number | undefined } & {
  readonly [Key in 'memory' | 'segment' | 'address' | 'cloudInitUserData']?: string | undefined;
};

/** The ledger checks the result against the project's segments and quota. */
export function specInProject(
  template: VmRequest, project: ProjectEntry, name: string,
  { vcpuCount, memory, segment, address, cloudInitUserData }: Choices,
): VmSpecInput {
  const { nics = project.segments.length > 0 ? [{}] : [], placement, pageGroup, boot } = template;
  const [first, ...others] = nics as NonNullable<VmRequest['nics']>;
  if (first === undefined && (segment ?? address) !== undefined) {
    throw new CodedError('input/invalid', 'the template or the project has no network');
  }
  const rules = [...placement?.rules ?? [], ...hostRulesOf(project)];
  return {
    ...template, name, project: project.name, vcpuCount: vcpuCount ?? template.vcpuCount,
    memoryBytes: memory ?? template.memoryBytes,
    nics: [...first ? [{ ...first, ...(segment && { segment }), ...(address && { address }) }] : [],
      ...others].map((nic) => ({ ...nic, segment: nic.segment ?? project.segments[0] })),
    boot: { ...boot, ...(cloudInitUserData !== undefined && { cloudInitUserData }) },
    ...(rules.length > 0 && { placement: { ...placement, rules } }),
    ...(project.encrypted === true && { encrypted: true }),
    // VMs of different projects never share memory pages.
    pageGroup: pageGroup && `p${hash('sha256', `${project.name}/${pageGroup}`).slice(0, 32)}`,
  } as VmSpecInput;
}

export function readTemplate(name: string, spec: object): VmRequest {
  checkInput({ schema: templateName, value: name, source: 'the name' });
  const template =
    checkInput({ schema: templateRequest, value: { ...spec, name }, source: 'the template' });
  if (template.names === undefined && template.disks.every(({ volume }) => volume === 'local')
    && !template.nics?.some((nic) => nic.macAddress ?? nic.address)) return template;
  throw new CodedError('input/invalid',
    'a template makes many VMs, so it names no shared volume, DNS name, address or MAC address');
}
