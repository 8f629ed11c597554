/** What the API shows of a VM's points over time, and of the files in one. */
import { z } from 'zod';

const text = z.string();

export const pointTimeline = z.object({
  pointCount: z.int().describe('Also those outside the span'), oldestAtMs: z.number().nullable(),
  fromMs: z.number(), stepMs: z.number(),
  counts: z.array(z.int()).describe('The points that were stored in each step from `fromMs`'),
}).meta({ id: 'PointTimeline' });
export type PointTimeline = z.infer<typeof pointTimeline>;

export const pointFolder = z.object({
  capturedAtMs: z.number(),
  listing: z.object({
    volumes: z.array(z.object({ name: text, type: text, state: text })),
    volume: text.nullable().describe('Null if one has to be chosen'), folder: text,
    entries: z.array(z.object({
      name: text, type: text, sizeBytes: z.number(), modifiedAtMs: z.number(),
      target: text.nullable(),
    })),
    entryCount: z.int().describe('Also those after the first 1,000'), warnings: z.array(text),
  }).optional().describe('Absent while it is being read: repeat the request'),
}).meta({ id: 'PointFolder' });
export type PointFolder = z.infer<typeof pointFolder>;
