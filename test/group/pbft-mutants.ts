/**
 * Seeded mistakes in the PBFT engine and in what obeys it, as text replacements. The simulator has
 * to find each; a replacement that no longer fits the code is an error as well.
 */
import type { Mutant } from '../ownership/mutants.ts';

const folder = 'runners/group/pbft';
const inFile = (file: string) => (name: string, find: string, replace: string): Mutant =>
  ({ name, file: `${folder}/${file}`, find, replace });

const certificates = inFile('certificates.ts');
const durable = inFile('durable-entries.ts');
const newView = inFile('new-view.ts');
const viewChange = inFile('view-change.ts');
const votes = inFile('votes.ts');
const proposals = inFile('proposals.ts');
const execution = inFile('execution.ts');
const checkpoints = inFile('checkpoints.ts');
const catchUp = inFile('catch-up.ts');
const state = inFile('state.ts');
const voterChanges = inFile('voter-changes.ts');
const evidence = inFile('evidence.ts');

const persist = "  member.commands.push({ kind: 'persist', entry });\n";
const persistBut = (kind: string): string =>
  `  if (entry.kind !== '${kind}') member.commands.push({ kind: 'persist', entry });\n`;

/**
 * Found within the first few seeds, so that `npm test` can afford them; the others take minutes.
 */
export const quicklyFound: ReadonlySet<string> = new Set([
  'a quorum is one too few', 'the vote for a proposal is not written',
  'what was prepared becomes null requests', 'prepare certificates do not survive a view',
  'what others call decided is believed', 'votes are sent before they are durable',
  'a checkpoint forgets who was executed', 'one member counts as often as it signs',
]);

export const pbftMutants: readonly Mutant[] = [
  certificates('a quorum is one too few', 'faultyMax(voterCount)) / 2) + 1;', 'faultyMax(voterCount)) / 2);'),
  certificates('one member counts as often as it signs', 'return members.size >= quorum(voters.length);',
    'return signed.length >= quorum(voters.length);'),
  certificates('a certificate counts for any request',
    'certificate.digest === requestDigest(request, group.signatures)\n  && ', ''),
  certificates('anybody may speak for a client',
    '\n    && signatures.verifies(memberOfClient(client, memberCount), requestText(request), signature)', ''),
  certificates('certificates in a VIEW-CHANGE are believed',
    ' && prepared.every((proof) => proves(proof, group))', ''),
  certificates('the list of certificates in a VIEW-CHANGE may be changed on the way',
    '  if (!group.signatures.verifies(member, viewChangeText(change), signature)) return false;\n', ''),
  durable('the vote for a proposal is not written', persist, persistBut('accepted')),
  durable('a prepare certificate is not written', persist, persistBut('prepared')),
  durable('what was decided is not written', persist, persistBut('decided')),
  durable('leaving a view is not written', persist, persistBut('left')),
  durable('entering a view is not written', persist, persistBut('entered')),
  durable('a compaction drops prepare certificates',
    "    if (prepared !== null) entries.push({ kind: 'prepared', ...prepared });\n", ''),
  durable('a compaction drops the view',
    "  else if (opening !== null) entries.push({ kind: 'entered', newView: opening });\n", ''),
  durable('a compaction drops accepted proposals',
    "      entries.push({ kind: 'accepted', view, sequence, request, signature });\n", ''),
  newView('the low watermark is that of one message',
    'const stable = viewChanges.map((change) => change.stable)\n    .reduce((highest, one) => (one.sequence > highest.sequence ? one : highest));',
    'const stable = viewChanges[0]!.stable;'),
  newView('an older certificate wins', 'view > known.view', 'view < known.view'),
  newView('what was prepared becomes null requests',
    'best.get(stable.sequence + 1 + index)?.request ?? nullRequest', 'nullRequest'),
  viewChange('prepare certificates do not survive a view',
    'const claim = { view, stable: state.stable, prepared };',
    'const claim = { view, stable: state.stable, prepared: prepared.slice(prepared.length) };'),
  newView('a view opens with one VIEW-CHANGE too few',
    'members.size !== viewChanges.length || members.size < quorumIn(view, group)',
    'members.size !== viewChanges.length'),
  newView('VIEW-CHANGEs in a NEW-VIEW are believed', '  if (!valid) return false;\n', ''),
  viewChange('nobody leaves a view', '  if (isLate || isStalled(member, nowMs)) leaveFor(member, state.view + 1, nowMs);\n', ''),
  viewChange('a next primary that is silent is waited for',
    '    if (late) leaveFor(member, state.view + 1, nowMs);\n', ''),
  votes('votes are not verified',
    '  if (!signatures.verifies(vote.member, ballotText(vote), vote.signature)) return;\n', ''),
  votes('votes of other views count', 'vote.view !== state.view || ', ''),
  votes('votes for anything count for the proposal', 'vote?.digest === digest', 'vote !== undefined'),
  votes('a commit is said before the certificate is complete',
    'if (signatures.length < quorum(voters.length)) return null;',
    "if (signatures.length < quorum(voters.length) - (phase === 'prepare' ? 1 : 0)) return null;"),
  proposals('a second proposal for a sequence is voted for',
    "  if (first !== undefined && first.digest !== digest) {\n    report(member, { kind: 'contradiction', votes: [first, vote] });\n    return;\n  }\n  if (slot.proposal !== null) return;\n", ''),
  execution('a request is executed as often as it is proposed',
    'request === null || request.number <= (state.lastNumbers[request.client] ?? 0)', 'request === null'),
  execution('what others call decided is believed',
    'if (proves({ certificate, request }, member)) decide', 'decide'),
  execution('a prepare certificate passes for a commit certificate', "phase !== 'commit' || ", ''),
  execution('a state is loaded without its certificate',
    '  if (!provesCheckpoint(certificate, { memberCount, signatures, eras: known.eras })) return;\n', ''),
  execution('a state is loaded that is not the certified one',
    '  if (signatures.digest(snapshot) !== certificate.digest) return;\n', ''),
  checkpoints('votes for different states make a checkpoint',
    'one !== undefined && checkpointText(one) === text', 'one !== undefined'),
  checkpoints('a checkpoint is stable by one vote',
    'if (agreeing.length < quorum(voters.length)) return;', ''),
  catchUp('nobody sends a state', 'status.executed < base.certificate.sequence', 'status.executed < 0'),
  state('a checkpoint forgets who was executed',
    'JSON.stringify({ lastNumbers: state.lastNumbers, ', 'JSON.stringify({ lastNumbers: [], '),
  certificates('who has no vote any more counts in certificates',
    '    if (!voters.includes(member)) return false;\n', ''),
  voterChanges('other voters begin while some can\'t know of them',
    '\n    + Math.ceil(windowSize / checkpointEvery) - 1;', ';'),
  voterChanges('a change needs nobody\'s agreement', 'return isAgreed ?', 'return isAgreed || true ?'),
  voterChanges('a second change is ordered before the first begins',
    "  if (present.after >= state.executed) return refused('another change is on its way');\n", ''),
  evidence('evidence is believed', 'return isOwn || isSettled(against, asked, group) ? member : null;',
    'return member;'),
  state('votes of the next era do not wait for the last checkpoint of this one',
    '\n    && eraAt(sequence, member).after === eraAt(stable.sequence + 1, member).after', ''),
  state('a checkpoint forgets who votes', 'electorate: state.electorate,\n', 'electorate: { eras: [state.succession.eras[0]], barred: [] },\n'),
  durable('views go on from one era to the next', '  if (view <= state.view) return;\n', '  if (view > 0) return;\n'),
  durable('a state goes without the proof of who votes',
    'certificates.length === 0 ? base', 'certificates.length >= 0 ? base'),
  viewChange('views of an era that has not begun here are joined',
    '  if (eraNumber(change.view) !== eraNumber(state.view)) return;\n', ''),
  proposals('nobody leads the group to its next voters',
    '  while (isEraAwaited(member) && propose(member, nullRequest)) ;\n', ''),
  {
    name: 'votes are sent before they are durable', file: 'runners/group/engine-driver.ts',
    find: '      this.waiting.push(words);\n', replace: '      this.waiting.push([]);\n      this.say(words);\n',
  },
];
