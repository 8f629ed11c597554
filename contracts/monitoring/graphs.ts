/** The graphs of a usage series, as the command line and the web page show them. */
import { bytes, formatBytes, formatMillis } from '../units.ts';
import type { Measure, UsageStep } from './usage.ts';

const sizeText = (value: number): string => formatBytes(bytes(Math.round(value)));

export const unitTexts = {
  percent: (value: number): string => `${Number(value.toFixed(1))} %`,
  size: sizeText, rate: (value: number): string => `${sizeText(value)}/s`,
  time: formatMillis, count: (value: number): string => String(value),
};

export interface Graph {
  readonly title: string;
  readonly unit: keyof typeof unitTexts;
  readonly lines: readonly (readonly [label: string, measure: Measure])[];
}

const resources: readonly Graph[] = [
  { title: 'CPU', unit: 'percent', lines: [['used', 'cpuPercent']] },
  { title: 'Memory', unit: 'size', lines: [['used', 'memoryUsedBytes'], ['total', 'memoryBytes']] },
  { title: 'Disk', unit: 'rate',
    lines: [['read', 'readBytesPerSecond'], ['written', 'writtenBytesPerSecond']] },
  { title: 'Network', unit: 'rate',
    lines: [['received', 'receivedBytesPerSecond'], ['sent', 'sentBytesPerSecond']] },
];

export const graphs: Readonly<Record<'vm' | 'host', readonly Graph[]>> = {
  vm: [
    ...resources,
    { title: 'RPO', unit: 'time', lines: [['lag', 'lagMs'], ['objective', 'rpoMs']] },
  ],
  host: [
    ...resources,
    { title: 'Storage', unit: 'size',
      lines: [['used', 'storageUsedBytes'], ['total', 'storageBytes']] },
    { title: 'RPO', unit: 'time', lines: [['worst lag', 'lagMs']] },
    { title: 'Missed RPOs', unit: 'count', lines: [['count', 'rpoMissedCount']] },
  ],
};

/** The last, mean and highest step of a line as text; null if it has no value. */
export function figuresOf(
  steps: readonly UsageStep[], measure: Measure, unit: Graph['unit'],
): readonly [last: string, mean: string, highest: string] | null {
  const values = steps.flatMap((step) => step[measure] ?? []);
  if (values.length === 0) return null;
  const text = unitTexts[unit];
  // The open step may not have its first sample yet.
  const last = steps.at(-1)?.[measure] ?? steps.at(-2)?.[measure];
  const mean = values.reduce((sum, value) => sum + value) / values.length;
  return [last === undefined ? '-' : text(last), text(Number(mean.toFixed(2))),
    text(Math.max(...values))];
}

/** The hosts of a VM in order, each with its first step. */
export function staysOf(steps: readonly UsageStep[]): { host: string; fromMs: number }[] {
  const measured = steps.filter(({ hosts }) => hosts.length > 0);
  return measured.flatMap(({ atMs, hosts }, index) => hosts
    .filter((host) => !measured[index - 1]?.hosts.includes(host))
    .map((host) => ({ host, fromMs: atMs })));
}
