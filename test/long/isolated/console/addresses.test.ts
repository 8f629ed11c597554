/** Debian's own guest agent tells an address that the VM's spec does not have. */
import { basename } from 'node:path';
import { expect, it } from 'vitest';
import { imageDirectory } from '../../../../lab/compose.ts';
import { placeDebianImage } from '../../../../lab/debian-guest/image.ts';
import { debianBootMsMax } from '../../../../lab/debian-guest/spec.ts';
import { buildMsMax } from '../../../../lab/machines/cached-folder.ts';
import { describePage } from './harness.ts';

describePage('a Debian guest', {}, (web) => {
  it('is created by mouse, and shows its addresses in the page and the CLI', async () => {
    const image = await placeDebianImage(imageDirectory(web.lab.stage.lab), console.info);
    await web.click('link', 'Create VM');
    await web.page.getByText('More options').click();
    await web.fill({
      'Name': 'debian', 'Image': basename(image), 'Memory': '384M', 'Address': '198.18.1.59/24',
      'SSH public keys, or cloud-init user data':
        '#cloud-config\nbootcmd: ["ip address add 198.18.1.60/24 dev $(ls /sys/class/net | grep ^e)"]',
    });
    await web.click('button', 'Create VM');
    await web.page.locator('dd', { hasText: '198.18.1.60/24' }).waitFor({ timeout: debianBootMsMax });
    expect(await web.lab.ok('vm', 'addresses', 'debian')).toMatch(/198.18.1.60\/24 +eth0 +agent/);
    expect(await web.lab.ok('vm', 'addresses')).toMatch(/debian .*198.18.1.60/);
    await web.open('search/198.18.1.60');
    await web.row('debian').waitFor();
  }, buildMsMax);
});
