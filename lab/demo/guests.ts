/** The guests that the demo can boot. */
import { vmName } from '../../contracts/identity.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { mib } from '../../contracts/units.ts';
import { specOf } from '../bench/engines/direct.ts';
import { imageDirectory } from '../compose.ts';
import { debianImageBytes, placeDebianImage } from '../debian-guest/image.ts';
import { debianBootMsMax, debianSpec, labSshKey, sshCommand } from '../debian-guest/spec.ts';
import { placeGuestImage } from '../guest-image.ts';
import type { Lab } from '../lab.ts';
import type { DemoOptions } from '../scenarios/scenario.ts';

export const demoVm = vmName('demo');
export const demoAddress = '198.18.1.10';
const nic = { address: `${demoAddress}/24`, macAddress: '52:4e:43:00:01:0a' };

export interface DemoGuest {
  readonly spec: VmSpec;
  readonly bootMsMax: number;
  /** Command that logs in to it; null when it has no SSH server. */
  readonly login: string | null;
}

function smallGuest(lab: Lab, options: DemoOptions): DemoGuest {
  const image = placeGuestImage(imageDirectory(lab));
  const spec = specOf({
    vm: demoVm, image,
    guest: {
      ...nic, memoryBytes: options.memory, vcpuCount: options.vcpus, diskBytes: options.disk,
      commandLine: `${image.kernelCommandLine} novacron.ip=${nic.address} `
        + `novacron.pattern=${Math.ceil(options.workingSet / mib)}M`,
    },
  });
  return { spec, bootMsMax: 120_000, login: null };
}

/** Puts the image of the chosen guest into the lab, building it first if necessary. */
export async function prepareGuest(
  lab: Lab, options: DemoOptions, onProgress: (text: string) => void,
): Promise<DemoGuest> {
  if (options.guest === 'small') return smallGuest(lab, options);
  const spec = debianSpec({
    name: demoVm, nic, sshKey: await labSshKey(lab),
    image: await placeDebianImage(imageDirectory(lab), onProgress),
    vcpuCount: options.vcpus, memoryBytes: options.memory, witnessBytes: options.workingSet,
    diskBytes: debianImageBytes + options.disk,
  });
  return { spec, bootMsMax: debianBootMsMax, login: sshCommand(lab, demoAddress).join(' ') };
}
