/** The record of a certificate that `novacron login` got. It stays until that is void. */
import type { ApiToken } from '../../../contracts/api/access.ts';
import type { SessionFacts } from './sessions.ts';

export interface Login extends Omit<SessionFacts, 'id' | 'kind'> {
  readonly state: 'open' | 'ended';
  /** The login ends with it. A later token of the same name has another time. */
  readonly token?: Pick<ApiToken, 'name' | 'createdAtMs'> | undefined;
}
