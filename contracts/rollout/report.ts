/** A rollout's status as text, for the CLI and for Temporal's UI. */
import { formatMillis } from '../units.ts';
import { changeText } from './input.ts';
import type { GateCheck, RolloutStatus, Wave } from './rollout.ts';

const namedHostCountMax = 8;

export function hostsText(hosts: readonly string[]): string {
  const moreCount = hosts.length - namedHostCountMax;
  const named = hosts.slice(0, namedHostCountMax).join(', ');
  return moreCount > 0 ? `${named} and ${moreCount} more` : named;
}

export const timeText = (ms: number): string => `${new Date(ms).toISOString().slice(0, 19)}Z`;

export const checkText = ({ figure, host, verdict, detail }: GateCheck): string =>
  `${figure}${host === null ? '' : ` on ${host}`}: ${verdict.replace('-', ' ')}, ${detail}`;

const waveText = ({ hosts, percent }: Wave): string =>
  (percent === undefined ? hostsText(hosts) : `${percent} % of new workflows`);

export function headline(status: RolloutStatus): string {
  const { name, change, waves, phase, paused, soakEndsAtMs, outcome, stoppedBy } = status;
  const subject = `${name} (${changeText(change)})`;
  if (outcome !== null) return `${subject}: ${outcome}${stoppedBy ? ` by ${stoppedBy}` : ''}`;
  const index = waves.findIndex(({ state }) => state !== 'passed');
  return [
    `${subject}:`, index < 0 ? '' : ` wave ${index + 1} of ${waves.length},`,
    phase === 'approval' ? ` waiting for \`novacron rollout approve ${name}\`` : ` ${phase}`,
    soakEndsAtMs === null ? '' : ` until ${timeText(soakEndsAtMs)}`,
    paused && phase !== 'paused' ? ', then paused' : '',
  ].join('');
}

/** Everything below the headline and above the failure; checks are indented. */
export function reportLines(status: RolloutStatus): string[] {
  const { waves, hosts, rollbackMs, warnings, outcome } = status;
  if (outcome === 'refused' && warnings.length === 0) return [];
  const states = [...new Set(Object.values(hosts))];
  return [
    ...waves.flatMap((wave, index) => [
      `wave ${index + 1} (${waveText(wave)}): ${wave.state}${
        wave.approvedBy === null ? '' : `, approved by ${wave.approvedBy}`}`,
      ...wave.checks.map((check) => `  ${checkText(check)}`),
    ]),
    ...states.map((state) =>
      `${state}: ${hostsText(Object.keys(hosts).filter((host) => hosts[host] === state))}`),
    ...(rollbackMs === null ? [] : [`the rollback took ${formatMillis(rollbackMs)}`]),
    ...warnings.map((warning) => `warning: ${warning}`),
  ];
}
