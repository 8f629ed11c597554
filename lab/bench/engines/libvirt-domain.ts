/** The guest of `qemuOptions` as a libvirt domain, without the devices that libvirt would add. */
import type { GuestImage } from '../../guest-image.ts';
import { vmBridge } from '../../network/plan.ts';
import type { GuestOrder } from '../engine.ts';
import { benchCpuModel, benchMachineType } from './qemu-process.ts';

export const domainName = 'bench';
/** Where its QEMU writes. Each daemon has a /run of its own. */
export const domainDirectory = '/run/bench';
export const observerSocket = `${domainDirectory}/qmp`;

export const domainXml = ({ guest, image, emulator, tap }: {
  readonly guest: GuestOrder; readonly image: GuestImage;
  readonly emulator: string; readonly tap: string;
}): string => `<domain type="qemu" xmlns:qemu="http://libvirt.org/schemas/domain/qemu/1.0">
  <name>${domainName}</name>
  <memory unit="bytes">${guest.memoryBytes}</memory>
  <vcpu>${guest.vcpuCount}</vcpu>
  <cpu check="none"><model>${benchCpuModel}</model></cpu>
  <features><acpi/></features>
  <os>
    <type arch="x86_64" machine="${benchMachineType}">hvm</type>
    <kernel>${image.kernel}</kernel>
    <initrd>${image.initrd}</initrd>
    <cmdline>${guest.commandLine}</cmdline>
  </os>
  <devices>
    <emulator>${emulator}</emulator>
    <serial type="file"><source path="${domainDirectory}/console"/></serial>
    <interface type="bridge">
      <mac address="${guest.macAddress}"/><model type="virtio"/>
      <source bridge="${vmBridge}"/><target dev="${tap}"/>
    </interface>
    <rng model="virtio"><backend model="builtin"/></rng>
    <controller type="usb" model="none"/>
    <memballoon model="none"/>
  </devices>
  <qemu:commandline>
    <qemu:arg value="-qmp"/><qemu:arg value="unix:${observerSocket},server=on,wait=off"/>
  </qemu:commandline>
</domain>`;
