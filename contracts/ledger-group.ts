/** The members that keep a ledger together, as operators see and change them. */
import type { VmName } from './identity.ts';
import type { LedgerBackup } from './ledger-backup.ts';
import type { VmEntry } from './ownership.ts';
import type { SiteOutcome } from './sites/ownership.ts';

export interface LedgerMemberView {
  /** Never given to another machine, nor to the same one without its stateDir. */
  readonly id: number;
  readonly name: string;
  readonly address: string;
  /** `learner` follows and has no vote yet; `outside` is in the configuration only. */
  readonly role: 'voter' | 'learner' | 'outside';
  readonly decides: boolean;
  /** Entries of the log that it is not known to have. */
  readonly behind: number;
  /** Since the member that decides heard of it. */
  readonly silentForMs: number;
}

export interface LedgerGroupView {
  readonly members: readonly LedgerMemberView[];
  /** Who is to vote in the end, while that is being brought about. */
  readonly wanted: readonly number[] | null;
}

/** Who owns a VM, with what others can check. */
export interface OwnerProof {
  readonly version: 1;
  readonly entry: VmEntry;
  /** SHA-256, hex, of the entry as JSON with sorted keys and no white space. */
  readonly digest: string;
  /** Newest line of the ledger's log, at the moment of the answer. */
  readonly index: number;
  /** Line that made the entry what it is; null when a restore did, or an older ledger. */
  readonly line: number | null;
  /** Line that gave the VM to its owner under this epoch, and when; null like `line`. */
  readonly tenure: { readonly line: number; readonly atMs: number } | null;
  /**
   * Null where no lease binds the VM. `ageMs`: since it was renewed, or since this ledger began to
   * decide, if that is later. Above `outAfterMs` another host may get the VM.
   */
  readonly lease: { readonly ageMs: number; readonly outAfterMs: number } | null;
  /**
   * Null for a ledger that is alone. Otherwise a majority has confirmed, after the question, that
   * this leader still decides. `index`: of the group's log, up to which the answer goes.
   */
  readonly group: {
    readonly term: number;
    readonly index: number;
    /** Who is not `behind` has all of it on its own disk. */
    readonly members: readonly LedgerMemberView[];
  } | null;
  /**
   * What the group of sites answered to the question whose the VM is: the sites' own signatures,
   * which anybody can check. Null when it gave none in time; absent for a VM of this site only.
   */
  readonly outcome?: SiteOutcome | null;
}

/** What an operator may ask of a ledger, beside what is in it. */
export interface LedgerKeeping {
  /** Null for a ledger that is alone. */
  readGroup(): Promise<LedgerGroupView | null>;
  /**
   * Begins to make these the voters and answers at once; to be repeated until they are. Failures:
   * ownership/role, input/invalid (a ledger that is alone, a member that is not configured).
   */
  changeMembers(voters: readonly number[]): Promise<LedgerGroupView>;
  /**
   * Lets this voter decide and answers at once; to be repeated until it does. Failures:
   * ownership/role, ownership/outdated, input/invalid (a ledger that is alone, nobody who votes).
   */
  transferLead(to: number): Promise<LedgerGroupView>;
  /** With all that was decided before. Failures: ownership/role, ownership/outdated. */
  takeBackup(): Promise<LedgerBackup>;
  /** Linearizable; null for a VM that is not. Failures: ownership/role, ownership/outdated. */
  proveOwner(vm: VmName): Promise<OwnerProof | null>;
  /**
   * Hands the authority's signed list of revoked certificates to all processes; answers false when
   * the ledger had this one or a newer one. Failures: ownership/role, ownership/outdated,
   * input/invalid (not of this authority, too large), host/files (the ledger can't keep it).
   */
  publishRevocations(packed: string): Promise<boolean>;
  /** The list, if the ledger has one that was made later; for everybody. */
  newerRevocations(thanMs: number): Promise<string | null>;
}
