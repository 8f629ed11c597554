/** Authorisation by Cedar. Any error denies, because Cedar skips a `forbid` that fails. */
import { randomUUID } from 'node:crypto';
import { preparsePolicySet, statefulIsAuthorized, validate } from '@cedar-policy/cedar-wasm/nodejs';
import type { Principal } from '../../../contracts/api/access.ts';
import { rolesOfAccess } from '../../../contracts/api/operation.ts';
import { CodedError } from '../../../contracts/failures.ts';

interface Action {
  readonly id: string;
  readonly access: string;
  readonly inProjects?: true;
  readonly bypassesPolicies?: true;
}

/** Gives the roles every action of their groups, but for the `withheld` ones. */
const builtIn = (withheld: readonly string[]): string => Object.entries(rolesOfAccess)
  .map(([group, roles]) => `permit (principal, action in Action::"${group}", resource)
when { context.roles.containsAny(${JSON.stringify(roles)}) }
${withheld.map((id) => `unless { action == Action::"${id}" }`).join(' ')};`).join('\n');

const schemaOf = (actions: readonly Action[]): string => `
entity User, Cluster, Project;
type Request = { roles: Set<String>, vm?: String, host?: String };
action public, self, read, operate, administer;
${actions.map(({ id, access }) => `action "${id}" in ["${access}"] appliesTo {
  principal: User, resource: [Cluster, Project], context: Request };`).join('\n')}`;

export interface Question {
  readonly principal: Principal;
  readonly action: Action;
  /** The resource; the cluster if undefined. */
  readonly project: string | undefined;
  readonly vm?: string | undefined;
  readonly host?: string | undefined;
  /** The right comes from another resource, so only a `forbid` or an error denies. */
  readonly onlyForbids?: boolean;
}

/** Returns the reason for a denial, or null. */
export type Policy = (question: Question) => string | null;

/** Validates the `added` policies against the actions. Failure: input/invalid, naming `source`. */
export function loadPolicy(actions: readonly Action[], added = '', source = 'policy'): Policy {
  // A role alone must not lead around what a policy forbids.
  const withheld = /\bforbid\s*(\(|\/\/)/.test(added.replace(/^[ \t]*\/\/.*/gm, ''))
    ? actions.filter((one) => one.bypassesPolicies).map(({ id }) => id) : [];
  const policies = { staticPolicies: `${added}\n${builtIn(withheld)}` };
  // Validation takes a tenth of a second, which the built-in policies alone do not need.
  const checked = added === '' ? null : validate({ schema: schemaOf(actions), policies });
  const errors = checked?.type === 'failure' ? checked.errors
    : checked?.validationErrors.map(({ error }) => error) ?? [];
  if (errors.length > 0) {
    throw new CodedError('input/invalid', `${source}: ${[...new Set(errors.map((error) => {
      const before = Buffer.from(added).subarray(0, error.sourceLocations?.[0]?.start ?? 0);
      return `line ${before.toString().split('\n').length}: ${error.message}`;
    }))].join('; ')}`);
  }
  const preparsedPolicySetId = randomUUID();
  preparsePolicySet(preparsedPolicySetId, policies);
  return ({ principal: { name, grants }, project, vm, host, ...question }) => {
    const { id, access, inProjects } = question.action;
    const roles = grants
      .filter((one) => one.project === undefined || (inProjects && one.project === project))
      .map(({ role }) => role);
    const action = { type: 'Action', id };
    const answer = statefulIsAuthorized({
      preparsedPolicySetId, principal: { type: 'User', id: name }, action,
      resource: project === undefined
        ? { type: 'Cluster', id: 'local' } : { type: 'Project', id: project },
      context: { roles, ...(vm && { vm }), ...(host && { host }) },
      entities: [{ uid: action, attrs: {}, parents: [{ type: 'Action', id: access }] }],
    });
    if (answer.type === 'failure') return `the policy failed: ${answer.errors[0]?.message}`;
    const { decision, diagnostics: { errors: [failed], reason } } = answer.response;
    if (failed !== undefined) return `the policy failed: ${failed.error.message}`;
    if (decision === 'allow') return null;
    if (reason.length > 0) return 'a policy forbids it';
    if (question.onlyForbids) return null;
    if (withheld.includes(id)) return `it bypasses policies, so one must permit Action::"${id}"`;
    // A caller without a role must not learn which project has the resource, or whether any has.
    if (roles.length === 0) return `it has no role ${inProjects ? 'for this' : 'in the cluster'}`;
    const where = project === undefined || !inProjects ? 'the cluster' : `the project ${project}`;
    return `it has only the role ${roles.join()} in ${where}`;
  };
}
