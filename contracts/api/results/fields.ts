/**
 * What the schemas of results share. They describe the objects that the API passes on whole as
 * `Details`. They have no unions, which the SDK generators handle badly, and no enums, so that an
 * SDK can read the values of a later release.
 */
import { z } from 'zod';
import { failure } from '../resources.ts';

export { details, failure } from '../resources.ts';

export const text = z.string();
export const texts = z.array(text);
export const textByName = z.record(text, text);
export const count = z.int();
/** Times, rates and byte counts, which may be estimates with a fraction. */
export const amount = z.number();
export const truth = z.boolean();
export const failures = z.array(failure);

export const named = <Shape extends z.ZodRawShape>(id: string, shape: Shape): z.ZodObject<Shape> =>
  z.object(shape).meta({ id });

export const listOf = <Shape extends z.ZodRawShape>(
  id: string, shape: Shape,
): z.ZodArray<z.ZodObject<Shape>> => z.array(named(id, shape));

export const vmResults = listOf('VmResult', {
  vm: text, failure: failure.nullable(), warning: failure.optional(), warnings: failures.optional(),
});
