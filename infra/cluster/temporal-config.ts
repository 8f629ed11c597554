/** `temporal.json` of a machine that runs the embedded Temporal. */
import { readConfigFile } from '../../lib/input-file.ts';
import { embeddedConfig } from '../temporal/embedded-config.ts';
import type { EmbeddedConfig } from '../temporal/embedded-config.ts';
import { configPath } from './machine.ts';
import type { Machine } from './machine.ts';

export const temporalConfig = ({ layout }: Machine): EmbeddedConfig =>
  readConfigFile({ path: configPath(layout, 'temporal'), schema: embeddedConfig });
