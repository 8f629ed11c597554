/**
 * Waves: several guests of one image leave a host for another, one after the other or together.
 * Each move is measured as any other; the wave adds what went over the link for all of them.
 */
import { medianOfKnown } from '../../../lib/quantile.ts';
import { bootGuest } from '../debian-system.ts';
import type { DebianKind } from '../debian-system.ts';
import { addressOf } from '../engine.ts';
import type { BenchEngine, EngineName } from '../engine.ts';
import { brokenRun, measureRun } from '../measure.ts';
import type { GuestLoad, RunRecord } from '../measure.ts';
import { MoveMeter } from '../meter.ts';
import { guestOrder, makeEngine } from '../migrate-series.ts';
import type { SeriesPlace } from '../migrate-series.ts';
import { withoutGoodRun } from '../summary.ts';

/** What is measured. */
export interface WaveOptions {
  readonly engines: readonly EngineName[];
  readonly runs: number;
  readonly guestCount: number;
  /** All at once instead of one after the other. */
  readonly together: boolean;
  readonly memoryBytes: number;
  readonly vcpuCount: number;
  /** Data that each guest has alone. */
  readonly dataBytes: number;
  readonly debian?: DebianKind | undefined;
  readonly load: GuestLoad;
  readonly limitMs: number;
  /** Of all guests, for the product; null: none. */
  readonly pageGroup: string | null;
}

/** One guest's move; bytes of moves that went on together are in the wave's record alone. */
export interface WaveMoveRecord extends RunRecord {
  readonly guest: number;
}

/** One wave. */
export interface WaveRecord {
  readonly msg: 'wave';
  readonly engine: EngineName;
  readonly run: number;
  /** On the migration link, both ways, from the first order to move to the end of the last. */
  readonly wireBytes: number;
  /** Times of the moves: their sum, or the longest of those that went on together. */
  readonly wholeMs: number | null;
  readonly guests: number;
  readonly verified: number;
}

/** Medians over the waves of one engine in which every guest verified; null without any. */
export interface EngineWaves {
  readonly engine: EngineName;
  readonly waves: number;
  readonly good: number;
  readonly wireBytes: number | null;
  readonly wholeMs: number | null;
}

/** Last line. */
export interface WaveSummary {
  readonly msg: 'summary';
  /** `ofPeer`: direct's figures over this engine's; null where either has none. */
  readonly engines: readonly (EngineWaves & {
    readonly ofPeer: { readonly wireBytes: number | null; readonly wholeMs: number | null };
  })[];
  readonly shortfall: string | null;
}

/** What the moves of one wave come to. Pure. */
export function waveOf(
  moves: readonly RunRecord[],
  { engine, run, together, wireBytes }: Pick<WaveRecord, 'engine' | 'run' | 'wireBytes'>
    & Pick<WaveOptions, 'together'>,
): WaveRecord {
  const times = moves.map(({ wholeMs }) => wholeMs).filter((time) => time !== null);
  const sum = times.reduce((total, time) => total + time, 0);
  return {
    msg: 'wave', engine, run, wireBytes, guests: moves.length,
    wholeMs: times.length < moves.length ? null : Math.round(together ? Math.max(...times) : sum),
    verified: moves.filter(({ guestVerified }) => guestVerified).length,
  };
}

function wavesOf(engine: EngineName, waves: readonly WaveRecord[]): EngineWaves {
  const own = waves.filter((wave) => wave.engine === engine);
  const good = own.filter(({ guests, verified }) => guests === verified);
  return {
    engine, waves: own.length, good: good.length,
    wireBytes: medianOfKnown(good.map(({ wireBytes }) => wireBytes)),
    wholeMs: medianOfKnown(good.map(({ wholeMs }) => wholeMs)),
  };
}

const ratioOf = (own: number | null | undefined, other: number | null): number | null =>
  (own === null || own === undefined || other === null ? null : Number((own / other).toFixed(3)));

/** Medians, and direct beside each engine. Pure. */
export function summariseWaves(waves: readonly WaveRecord[]): WaveSummary {
  const engines = [...new Set(waves.map(({ engine }) => engine))]
    .map((engine) => wavesOf(engine, waves));
  const direct = engines.find(({ engine }) => engine === 'direct');
  return {
    msg: 'summary',
    engines: engines.map((peer) => ({
      ...peer,
      ofPeer: {
        wireBytes: ratioOf(direct?.wireBytes, peer.wireBytes),
        wholeMs: ratioOf(direct?.wholeMs, peer.wholeMs),
      },
    })),
    shortfall: withoutGoodRun(engines.find(({ good }) => good === 0)),
  };
}

interface Contestant {
  readonly engine: BenchEngine;
  readonly address: string;
}

/** Boots the guests of one wave, one after the other: together they would take as long. */
async function bootGuests(
  wave: WaveOptions, place: SeriesPlace, name: EngineName, booted: Contestant[],
): Promise<void> {
  for (let index = 0; index < wave.guestCount; index += 1) {
    place.interrupted.throwIfAborted();
    place.tell(`${name}: booting guest ${index + 1} of ${wave.guestCount}`);
    const guest = {
      ...guestOrder({ ...wave, compressible: false }, place.image, index),
      ...(wave.pageGroup === null ? {} : { pageGroup: wave.pageGroup }),
    };
    const engine = await makeEngine(place, name, { guest, index });
    const address = addressOf(guest);
    booted.push({ engine, address });
    await bootGuest(engine, { lab: place.lab, address, debian: wave.debian });
  }
}

async function moveAll(
  wave: WaveOptions, place: SeriesPlace, guests: readonly Contestant[], run: number,
): Promise<WaveMoveRecord[]> {
  const move = async ({ engine, address }: Contestant, index: number): Promise<WaveMoveRecord> => {
    const record = await measureRun({
      lab: place.lab, engine, run, address, load: wave.load, limitMs: wave.limitMs,
      link: place.link,
    }).catch((error: unknown) => brokenRun(engine.name, run, error));
    const wireBytes = wave.together ? null : record.wireBytes;
    return { ...record, wireBytes, guest: index + 1 };
  };
  if (wave.together) return await Promise.all(guests.map(move));
  const records: WaveMoveRecord[] = [];
  for (const [index, guest] of guests.entries()) records.push(await move(guest, index));
  return records;
}

/** Makes the waves, engines taking turns; every record is handed out as soon as it is there. */
export async function runWaves(
  wave: WaveOptions, place: SeriesPlace,
  onRecord: (record: WaveMoveRecord | WaveRecord) => void,
): Promise<WaveRecord[]> {
  const waves: WaveRecord[] = [];
  for (let run = 1; run <= wave.runs; run += 1) {
    for (const name of wave.engines) {
      const guests: Contestant[] = [];
      try {
        await bootGuests(wave, place, name, guests);
        const { lab } = place;
        const meter = await MoveMeter.begin({
          hosts: [lab.host(1), lab.host(2)], controlNamespace: lab.plan.controlNamespace,
          mark: null,
        });
        const moves = await moveAll(wave, place, guests, run);
        const { wireBytes } = await meter.end();
        moves.forEach(onRecord);
        const record = waveOf(moves, { engine: name, run, together: wave.together, wireBytes });
        waves.push(record);
        onRecord(record);
      } finally {
        // An interrupt takes the whole lab down, guests and all.
        if (!place.interrupted.aborted) {
          for (const { engine } of guests) await engine.discard().catch(() => undefined);
        }
      }
    }
  }
  return waves;
}
