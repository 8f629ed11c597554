import { describe, expect, it } from 'vitest';
import { planRuns, recoveryCells, recoveryVictims } from './cells.ts';
import { judgeRecovery, type Attempt, type RecoveryEvidence } from './verdict.ts';

describe('planRuns', () => {
  const plan = (seed: number, count = 12) => planRuns(recoveryCells, { seed, count });

  it('gives a run the same plan whatever follows it, and another seed other plans', () => {
    expect(plan(1, 5)).toEqual(plan(1).slice(0, 5));
    expect(plan(2)).not.toEqual(plan(1));
  });

  it.each([1, 2, 2 ** 32 - 1])('has every victim in ten runs of seed %i, and all their faults in 21', (seed) => {
    const pairs = (cells: typeof recoveryCells) => new Set(cells.map(({ victim, fault }) => `${victim} ${fault}`));
    expect(new Set(plan(seed, 10).map(({ victim }) => victim))).toEqual(new Set(recoveryVictims));
    expect(pairs(plan(seed, 21))).toEqual(pairs(recoveryCells));
  });
});

describe('judgeRecovery', () => {
  const healthy: Attempt =
    { exitCode: 0, code: null, detail: null, state: 'healthy', pointAtMs: 200, isSealed: true, hasVmm: true };
  const sealed: Attempt = { ...healthy, exitCode: 8, code: 'vmm/gone', state: 'sealed', hasVmm: false };
  const refused: Attempt = { ...sealed, exitCode: 3, code: 'recovery/alive', state: 'unchanged', isSealed: false };
  const good: RecoveryEvidence = {
    loss: 'power-cut', attempts: [healthy], mayStay: false, servedBy: 'new', reportedPointAtMs: 100,
    lostAtMs: [201, 300], torn: null, unfinished: [], vcpuRunningMax: 1, effectiveMax: 1,
  };
  const stayed = { attempts: [refused], mayStay: true, servedBy: 'old', lostAtMs: [] } as const;
  type Case = [string, Partial<RecoveryEvidence>];

  it.each<Case>([
    ['recovered', {}],
    ['recovered', { attempts: [refused, sealed, { ...healthy, pointAtMs: 900 }] }],
    ['recovered', { attempts: [{ ...sealed, exitCode: 6, state: null, pointAtMs: null }, healthy] }],
    ['stayed', stayed],
  ])('accepts as %s: case %#', (outcome, change) => {
    expect(judgeRecovery({ ...good, ...change })).toEqual({ outcome, lostWrites: 0, violations: [] });
  });

  it.each<Case>([
    ['1 promised writes lost', { lostAtMs: [199, 201] }],
    ['1 promised writes lost', { reportedPointAtMs: 250 }],
    ['2 promised writes lost', { loss: 'handover' }],
    ['1 promised writes lost', { ...stayed, lostAtMs: [900] }],
    ['could not be read back', { lostAtMs: null }],
    ['2 copies ran', { vcpuRunningMax: 2 }],
    ['2 copies were effective', { effectiveMax: 2 }],
    ['saw no copy', { vcpuRunningMax: 0 }],
    ['answered again', { torn: 'boot a answered again' }],
    ['not filled', { unfinished: ['the disks are not filled'] }],
    ['did not end', { attempts: [null] }],
    ['did not help', { attempts: [sealed, sealed] }],
    ['did not help', { ...stayed, mayStay: false }],
    ['does not answer', { servedBy: null }],
    ['the old host runs', { servedBy: 'old', lostAtMs: [] }],
    ['the new host runs', { ...stayed, servedBy: 'new' }],
    ['internal error', { attempts: [{ ...sealed, code: 'internal' }, healthy] }],
    ['exited with 0', { attempts: [{ ...sealed, exitCode: 0 }] }],
    ['nothing changed', { attempts: [{ ...refused, isSealed: true }, healthy] }],
    ['has no seal', { attempts: [{ ...healthy, isSealed: false }] }],
    ['had a QEMU', { attempts: [{ ...sealed, hasVmm: true }, healthy] }],
    ['had no QEMU', { attempts: [{ ...healthy, hasVmm: false }] }],
  ])('reports "%s": case %#', (text, change) => {
    expect(judgeRecovery({ ...good, ...change }).violations).toEqual([expect.stringContaining(text)]);
  });
});
