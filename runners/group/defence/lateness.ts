/**
 * Distinguishes a habitually late member from occasional network delay, with a cumulative sum (Page
 * 1954) of each response's likelihood ratio.
 */

export const latenessLimits = {
  /** Share of answers that come late from an honest member on a bad path, and from a guilty one. */
  honestShare: 0.1, guiltyShare: 0.5,
  /**
   * Threshold. A borderline honest member reaches it by chance once in e^16 responses (a hundred
   * days at one a second); a member that is always late reaches it after 10.
   */
  enough: 16,
  /** Later than a round trip by this much and a quarter of it: jitter, a disk's sync, a tick. */
  slackMs: 80,
} as const;

export class Lateness {
  private sum = 0;

  /** Records one response time; returns true at the threshold. */
  note(answerMs: number, roundTripMs: number): boolean {
    const { honestShare, guiltyShare, enough, slackMs } = latenessLimits;
    const isLate = answerMs > roundTripMs * 1.25 + slackMs;
    const weight = isLate ? Math.log(guiltyShare / honestShare)
      : Math.log((1 - guiltyShare) / (1 - honestShare));
    this.sum = Math.min(Math.max(0, this.sum + weight), enough);
    return isLate && this.sum >= enough;
  }
}
