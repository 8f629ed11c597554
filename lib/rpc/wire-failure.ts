/** A failure as replies carry it. The code is a plain string, because the peer may be newer. */
import { z } from 'zod';
import { CodedError, isFailureCode } from '../../contracts/failures.ts';

export const wireFailure = z.strictObject({ code: z.string(), detail: z.string() });
export type WireFailure = z.infer<typeof wireFailure>;

export const errorOf = ({ code, detail }: WireFailure): CodedError =>
  new CodedError(isFailureCode(code) ? code : 'internal', detail);

export const wireFailureOf = (error: unknown): WireFailure => (error instanceof CodedError
  ? { code: error.code, detail: error.detail } : { code: 'internal', detail: String(error) });
