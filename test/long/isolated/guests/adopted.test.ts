/** The way to a host of a Debian VM that was adopted in a cloud, with real workers and helper guests. */
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { runCommand } from '../../../../lab/command.ts';
import { placeDebianImage } from '../../../../lab/debian-guest/image.ts';
import { raiseWithoutGuests } from '../../../support/cloud-site.ts';
import { describeWith, missingPrograms, missingRoot } from '../../../support/lab-needs.ts';

describeWith('an adopted VM', [...missingRoot(), ...missingPrograms('guestfish')], () => {
  it('boots its prepared copy on a host, and leaves nothing behind', async () => {
    const stage = await raiseWithoutGuests(['aws']);
    onTestFinished(() => stage.lower());
    const [{ data }, from] = [stage.lab.directories, stage.nameOf('aws')];
    const disk = join(data, 'debian.raw');
    await runCommand(['qemu-img', 'convert', '-O', 'raw', await placeDebianImage(data), disk], { timeoutMs: 600_000 });
    await stage.novacron.clouds.adopt(from, await stage.clouds.get(from)!.createForeignVm([disk]), { as: 'web' });
    expect(await stage.command('migrate', 'web', '--to', 'h1', '--plan')).toContain('a helper guest inspects');
    // Only a prepared guest prints this text.
    expect(await stage.novacron.migrate('web', { to: 'h1', prepareGuest: true, healthText: 'novacron-health: ok' }))
      .toMatchObject({ kind: 'completed', warnings: [] });
    expect(stage.leftovers()).toEqual([]);
  }, 3_600_000);
});
