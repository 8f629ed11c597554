/** Charts in HTML and SVG. Each also gives its figures as text. */
import { labelText, rateText, spanText } from '../format.ts';

const percent = (part: number, whole: number): string =>
  `${Math.max(0, Math.min(100, 100 * part / (whole || 1)))}%`;

export const Meter = (
  { label, value, max = 100, tone = 'busy' }:
    { label: string; value: number; max?: number; tone?: string },
) => (
  <div class={`track ${tone}`} role="progressbar" aria-label={label} aria-valuemax={max}
    aria-valuenow={Math.min(value, max)}>
    <i style={{ width: percent(value, max) }} />
  </div>
);

export interface Span {
  readonly label: string;
  readonly fromMs: number;
  readonly untilMs: number;
  readonly tone?: string;
}

export function Timeline({ spans }: { spans: readonly Span[] }) {
  const firstMs = Math.min(...spans.map(({ fromMs }) => fromMs));
  const totalMs = Math.max(...spans.map(({ untilMs }) => untilMs)) - firstMs;
  return (
    <ol class="timeline">
      {spans.map(({ label, fromMs, untilMs, tone = 'busy' }) => (
        <li>
          <span>{label}</span>
          <div class={`track ${tone}`}>
            <i style={{
              left: percent(fromMs - firstMs, totalMs), width: percent(untilMs - fromMs, totalMs),
            }} />
          </div>
          <span>{spanText(untilMs - fromMs)}</span>
        </li>
      ))}
    </ol>
  );
}

/** Durations that follow each other, such as `DowntimeParts`. */
export function spansOf(parts: object): Span[] {
  let untilMs = 0;
  return Object.entries(parts).map(([name, ms]: [string, number]) =>
    ({ label: labelText(name), fromMs: untilMs, untilMs: untilMs += ms }));
}

export interface RateSample {
  readonly atMs: number;
  readonly sent: number;
  readonly dirtied: number;
}

export function RateChart({ samples }: { samples: readonly RateSample[] }) {
  const [first, last] = [samples[0], samples.at(-1)];
  if (first === undefined || last === undefined) return null;
  const top = 1.15 * Math.max(1, ...samples.map(({ sent, dirtied }) => Math.max(sent, dirtied)));
  const spanMs = last.atMs - first.atMs;
  const line = (key: 'sent' | 'dirtied'): string => samples.map((sample) =>
    `${100 * (sample.atMs - first.atMs) / (spanMs || 1)},${100 - 100 * sample[key] / top}`).join();
  return (
    <figure class="rates">
      <span>{rateText(top)}</span>
      <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
        <polygon class="busy" points={`0,100,${line('sent')},${spanMs && 100},100`} />
        <polyline class="busy" points={line('sent')} />
        <polyline class="warn" points={line('dirtied')} stroke-dasharray="5 4" />
      </svg>
      <figcaption>
        <span class="badge busy">Copied {rateText(last.sent)} before compression</span>
        <span class="badge warn">Dirtied by the guest {rateText(last.dirtied)}</span>
        <span>over {spanText(spanMs)}</span>
      </figcaption>
    </figure>
  );
}
