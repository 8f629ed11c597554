/**
 * Seeded mistakes in code whose own tests have to find them: those of the hand-over, of gates and
 * leases, of keys and certificates, of what hosts tell each other. Rules and logs of the ledger and
 * the engines of groups have theirs beside their explorers and simulators.
 */
import type { Mutant } from '../ownership/mutants.ts';

export interface TestedMutant extends Mutant {
  /** A file of the project `unit`, or cargo's words for a test in native/. */
  readonly test: string;
}

const inFile = (file: string, test: string) =>
  (name: string, find: string, replace: string): TestedMutant =>
    ({ name, file, find, replace, test });

const handOver = 'runners/host/migration/switchover.test.ts';
const target = inFile('runners/host/migration/target/target-migration.ts', handOver);
const source = inFile('runners/host/migration/source/source-migration.ts', handOver);
const epochGate = inFile('runners/gates/epoch-gate.ts', 'runners/gates/epoch-gate.test.ts');
const keeper = inFile('runners/host/fencing/lease-keeper.ts', 'runners/host/fencing/lease-keeper.test.ts');
const sweep = inFile('runners/host/vm/orphan-sweep.ts', 'runners/host/vm/orphan-sweep.test.ts');
const reconciler = inFile('runners/host/vm/ownership-steps.ts', 'runners/host/vm/ownership-steps.test.ts');
const siteMoves = inFile('runners/ledger/site-migrations.ts', 'test/group/site-moves.test.ts');
const permits = inFile('runners/site/permits.ts', 'test/group/site-permits.test.ts');
const payloads = inFile('lib/codec/payload-codec.ts', 'lib/codec/payload-codec.test.ts');
const server = inFile('lib/pki/tls.ts', 'test/ownership/ledger-server.test.ts');
const peers = inFile('lib/pki/tls.ts', 'test/ownership/revocation.test.ts');
const revocation = inFile('lib/pki/revocation.ts', 'client/ledger/revocation-feed.test.ts');
const frames = inFile('lib/rpc/frames.ts', 'lib/rpc/frames.test.ts');
const datagrams = inFile(
  'runners/gossip/sealed-datagrams.ts', 'runners/gossip/sealed-datagrams.test.ts');
const registers = inFile('runners/gossip/crdt/lww-register.ts', 'test/group/crdt.test.ts');
const waves = inFile('workflows/policy/evacuation-plan.ts', 'workflows/policy/evacuation-plan.test.ts');
const guard = inFile('native/guard/src/lease.rs', '-p novacron-guard --test lease');

export const codeMutants: readonly TestedMutant[] = [
  reconciler('an abandoned source resumes after Quiesced', 'entry.quiesced === null ?', 'isPaused ?'),
  reconciler('a restarted source drops its image', "return 'keep-source-image'", "return 'retire'"),
  target('the image is not stamped before it runs',
    '[started, raised, vmm.stamp(epoch + 1)]', '[started, raised]'),
  target('the gate is not waited for', '[started, raised, vmm.stamp', '[started, vmm.stamp'),
  target('the target runs without a lease', '    await gates.bindLease(epoch + 1);\n', ''),
  target('digests of memory are not compared', 'memory.digest === quiesced.digest\n      && ', ''),
  source('a source that has signed that it stands goes on by itself',
    'if (!this.#isQuiesced) return', 'if (coded !== null) return'),
  source('an image that is given back keeps its old stamp', '    await vmm.stamp(end.epoch);\n', ''),
  source('the gate stays where it was when a VM is given back',
    '    await gates.raise(end.epoch, end.volumePermit);\n', ''),
  epochGate('writers of before pass a raised gate', ' || epoch < this.#epoch) {', ') {'),
  epochGate('a gate is up before its epoch is written',
    '    await writeDurably(this.#path, `${JSON.stringify({ version: 1, epoch })}\\n`);\n', ''),
  keeper('a lease is counted from its answer',
    'this.#endsAtMs.set(vm, grant.sentAtBoottimeMs + grant.ttlMs)',
    'this.#endsAtMs.set(vm, await this.#options.boottimeMs() + grant.ttlMs)'),
  keeper('a lease that is over binds a VM before its start',
    'if (grant !== null && await this.#leaveToGuard(vm, grant)) return;',
    'if (grant !== null) return void await this.#leaveToGuard(vm, grant);'),
  keeper('a lease outlives the witness lease', 'endsAtMs - sentAtBoottimeMs', 'Infinity'),
  sweep('what is on its way here is removed', ' && !isComing', ''),
  sweep('the only memory of a VM that has just left is removed',
    "phase === 'owned' && incarnation !== null", 'incarnation !== null'),
  siteMoves('a VM that can still come from another site is given up',
    'if (known.epoch <= entry.siteEpoch) continue;', ''),
  siteMoves('a VM is taken for ours because we asked for it', 'ours === siteEpoch + 1 ?',
    'ours !== undefined ?'),
  permits('a site signs for its ledger what that has not recorded',
    'if (recorded !== null && canonicalJson(recorded) === canonicalJson(switchover)) return;',
    'if (switchover !== null) return;'),
  permits('a site offers what its hosts may run',
    'if (entry === null ? isOwn : isLetGo(entry, event)) return;', 'if (name !== null) return;'),
  payloads('a nonce is used again', 'randomBytes(nonceBytes)', 'Buffer.alloc(nonceBytes)'),
  peers('a revoked certificate is accepted',
    'if (revoked.isRevoked(serial)) {\n    throw new CodedError(\'certificate/revoked\', `${',
    'if (serial === \'\') {\n    throw new CodedError(\'certificate/revoked\', `${'),
  server('any name of a role will do', '(name === undefined || name === identity.name)',
    'identity.name !== \'\''),
  revocation('an older list takes the place of a newer one',
    '    if (next.issuedAtMs <= this.issuedAtMs()) return false;\n', ''),
  frames('a frame may be as long as it says',
    'if (length <= this.#bodyBytesMax) return', 'if (length >= 0) return'),
  datagrams('what somebody repeats counts as new', ' || Math.abs(ageMs) > ageMsMax', ''),
  datagrams('nobody looks at signatures',
    'if (!verify(null, Buffer.concat([purpose, timed]), key, signature)) return null;', ''),
  registers('of two values of one moment the last to arrive counts', 'return order > 0;',
    'return order >= 0 || delta.timestamp.ms === this.written.timestamp.ms;'),
  waves('a wave does not count what is on its way', 'hosts: hostsLessMoving(rows, survey)',
    'hosts: survey.hosts'),
  guard('a renewal ends a pause', 'if self.paused_at_ms.is_some() {', 'if false {'),
  guard('an answer from before the pause lets the VM go on',
    'if grant.sent_at_ms < paused_at_ms {', 'if grant.sent_at_ms > now_ms {'),
];
