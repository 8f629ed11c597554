/** `kind: RuleSet`. */
import { ruleSetName, type RuleSet } from '../../../contracts/firewall/rules.ts';
import { readRecords } from '../../ledger/records.ts';
import { setRuleSet } from '../../operations/firewall/firewall.ts';
import { anyField, bodyOf, defineKind, documentOf, replacing, shapeOf } from '../kind.ts';
import { statedDifferences } from '../values.ts';

export const ruleSetKind = defineKind({
  kind: 'RuleSet', schema: documentOf('RuleSet', ruleSetName, shapeOf(setRuleSet.fields)),
  rights: { read: 'getFirewall', write: 'setRuleSet' },
  changedBy: { setRuleSet: anyField, deleteRuleSet: anyField },
  observe: async ({ backend }) => {
    const { records } = await readRecords<RuleSet>(await backend.ledger(), { of: 'rule-set' });
    return new Map(records.map(({ name, value }) => [name, { fields: { allow: value.rules } }]));
  },
  plan: ({ name, value }, found) => replacing(found,
    statedDifferences({ ...found?.fields }, bodyOf(value)),
    { operation: 'setRuleSet', input: { name, ...bodyOf(value) } }),
  remove: (name) => [{ operation: 'deleteRuleSet', input: { name } }],
});
