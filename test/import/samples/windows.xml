<domain type='kvm'>
  <name>Win 11</name>
  <uuid>0B7E3C1A-52F4-4D0E-9A47-6F1D2C8E5B30</uuid>
  <memory unit='GiB'>8</memory>
  <vcpu placement='static'>4</vcpu>
  <os firmware='efi'>
    <type arch='x86_64' machine='pc-q35-7.2'>hvm</type>
    <loader readonly='yes' secure='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.ms.fd</loader>
    <nvram>/var/lib/libvirt/qemu/nvram/win_VARS.fd</nvram>
  </os>
  <features><acpi/><hyperv><relaxed state='on'/></hyperv><smm state='on'/></features>
  <cpu mode='custom'>
    <model>Skylake-Server-v4</model>
    <topology sockets='1' dies='1' cores='2' threads='2'/>
    <feature policy='require' name='md-clear'/>
    <feature policy='require' name='invtsc'/>
    <feature policy='disable' name='hle'/>
  </cpu>
  <clock offset='localtime'/>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='qcow2'/>
      <source file='/var/lib/libvirt/images/win.qcow2'/>
      <target dev='sda' bus='scsi'/>
      <serial>SYSTEM-1</serial>
      <iotune><total_iops_sec>500</total_iops_sec></iotune>
      <boot order='2'/>
    </disk>
    <disk type='file' device='cdrom'>
      <source file='/var/lib/libvirt/images/setup.iso'/>
      <target dev='sdb' bus='sata'/>
      <boot order='1'/>
    </disk>
    <controller type='scsi' index='0' model='virtio-scsi'/>
    <interface type='bridge'>
      <mac address='52:54:00:12:34:56'/>
      <source bridge='br0'/>
      <model type='e1000e'/>
      <mtu size='1400'/>
    </interface>
    <interface type='network'>
      <mac address='52:54:00:12:34:57'/>
      <source network='DMZ'/>
      <model type='virtio'/>
    </interface>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>
    <graphics type='spice'/>
    <sound model='ich9'/>
    <hostdev mode='subsystem' type='pci'><source><address bus='0x01'/></source></hostdev>
    <watchdog model='i6300esb' action='reset'/>
    <memballoon model='virtio'/>
    <rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
  </devices>
</domain>
