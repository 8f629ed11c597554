/** Report of the memory compression that a migration used. */

export interface PageEncoding {
  /** Of the last pages: none, lz4, zstd-1, zstd-3, zstd-3-long, zstd-9-long or brotli. */
  readonly codec: string;
  /** Why: fixed, measuring, fast-link, slow-link, incompressible, lightest-allowed. */
  readonly reason: string;
  /** Bytes of pages with data for a byte on the link, over everything sent. */
  readonly ratio: number;
}

/** "zstd-3 (slow-link), 3.1 to 1". Pure. */
export const formatEncoding = ({ codec, reason, ratio }: PageEncoding): string =>
  `${codec} (${reason}), ${ratio.toFixed(1)} to 1`;
