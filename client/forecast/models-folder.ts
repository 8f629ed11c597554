/** Where a user's trained models are. */
import { homedir } from 'node:os';
import { join } from 'node:path';

export function modelsFolder(environment: Readonly<Record<string, string | undefined>>): string {
  const { XDG_DATA_HOME: data, HOME: home = homedir() } = environment;
  return join(data ?? join(home, '.local/share'), 'novacron/models');
}
