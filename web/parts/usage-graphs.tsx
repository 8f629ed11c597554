/** The graphs of a VM or host. Each also gives its figures as text. */
import { useEffect, useRef, useState } from 'preact/hooks';
import {
  figuresOf, graphs, staysOf, unitTexts, type Graph,
} from '../../contracts/monitoring/graphs.ts';
import type { UsageRange, UsageSeries, UsageStep } from '../../contracts/monitoring/usage.ts';
import { labelText, timeText } from '../format.ts';
import { useRead } from '../operations.ts';
import { Card, Empty, Loaded } from './layout.tsx';

/** How often each range is read. A long one may ask every host. */
const refreshMs: Record<UsageRange, number> =
  { hour: 30_000, day: 120_000, week: 600_000, month: 600_000 };
const stayCountMax = 10;

function GraphCard({ graph, steps }: { graph: Graph; steps: readonly UsageStep[] }) {
  const { title, unit, lines } = graph;
  const box = useRef<HTMLDivElement>(null);
  const [pointed, setPointed] = useState<UsageStep>();
  useEffect(() => {
    const drawn = import('./time-plot.ts')
      .then(({ plot }) => box.current && plot(box.current, graph, steps, setPointed));
    return () => void drawn.then((remove) => remove?.());
  }, [steps]);
  const figures = lines.map(([, measure]) => figuresOf(steps, measure, unit));
  if (figures.every((one) => one === null)) {
    return <Card title={title}><Empty>Not measured in this period.</Empty></Card>;
  }
  const textOf = (value?: number) => (value === undefined ? '-' : unitTexts[unit](value));
  const place = pointed && (pointed.hosts.join(' and ') || 'not measured');
  return (
    <Card title={title} aside={pointed && <small>{timeText(pointed.atMs)}, {place}</small>}>
      <figure class="graph" aria-label={title}>
        <div ref={box} class="plot" aria-hidden="true" />
        <figcaption>
          {lines.map(([label, measure], index) => {
            const [last, mean, highest] = figures[index] ?? [];
            return (
              <p hidden={last === undefined}>
                <i class={`key ${index === 0 ? 'busy' : 'warn'}`} />
                <span>{label} <b>{pointed ? textOf(pointed[measure]) : last}</b></span>
                <small> mean {mean}, highest {highest}</small>
              </p>
            );
          })}
        </figcaption>
      </figure>
    </Card>
  );
}

function Series({ series: { steps, notes }, of }: { series: UsageSeries; of: readonly Graph[] }) {
  const stays = staysOf(steps).slice(-stayCountMax)
    .map(({ host, fromMs }) => `on ${host} from ${timeText(fromMs)}`);
  return (
    <>
      {notes.length > 0
        && <p class="problem warn" role="status">A part may be missing: {notes.join('; ')}.</p>}
      {stays.length > 1 && <small>Measured {stays.join('; ')}.</small>}
      {stays.length === 0 ? <Card><Empty>Nothing was measured in this period.</Empty></Card> : (
        <div class="grid wide">
          {of.map((graph) => <GraphCard key={graph.title} {...{ graph, steps }} />)}
        </div>
      )}
    </>
  );
}

export function UsageGraphs({ of }: { of: { vm: string } | { host: string } }) {
  const [range, setRange] = useState<UsageRange>('hour');
  const isVm = 'vm' in of;
  const usage = useRead(isVm ? 'getVmUsage' : 'getHostUsage', { ...of, range }, refreshMs[range]);
  return (
    <>
      <div class="chips" role="group" aria-label="Period">
        {(Object.keys(refreshMs) as UsageRange[]).map((one) => (
          <button class={one === range ? 'primary' : ''} aria-pressed={one === range}
            onClick={() => setRange(one)}>{labelText(one)}</button>
        ))}
      </div>
      <Loaded from={usage}>
        {(series) => <Series series={series} of={isVm ? graphs.vm : graphs.host} />}
      </Loaded>
    </>
  );
}
