/** The compliance report. */
import { z } from 'zod';

export const complianceNotice = 'This is evidence for an auditor. It is not a certification, and '
  + 'each control needs more than NovaCron can show.';

const texts = z.array(z.string());
const evidence = z.object({
  topic: z.string(), controls: texts, facts: texts,
  findings: texts.describe('What an auditor is likely to question'),
});
export type Evidence = z.infer<typeof evidence>;

export const complianceReport = z.object({
  atMs: z.int(), notice: z.string(), evidence: z.array(evidence),
}).meta({ id: 'ComplianceReport' });
export type ComplianceReport = z.infer<typeof complianceReport>;
