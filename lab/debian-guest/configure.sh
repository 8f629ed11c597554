#!/bin/sh
# Configures the Debian guest from inside its root directory: sh configure.sh ROOT_UUID
#
# Nothing here is specific to one VM: cloud-init sets the host name, network, users and keys.
# Whatever a lab does not need is turned off, because an emulated CPU pays for it on every boot.
set -eu
root_uuid=$1
write() { mkdir -p "$(dirname "$1")" && cat >"$1"; }

write /etc/fstab <<EOF
UUID=$root_uuid / ext4 rw,discard,errors=remount-ro 0 0
LABEL=ESP /boot/efi vfat noauto,x-systemd.automount 0 0
EOF
mkdir -p /boot/efi

# This initramfs has no shell and no udev. update-initramfs in the guest makes the usual one.
release=$(ls /lib/modules)
mktirfs -o "/boot/initrd.img-$release" --auto-modules=no --microcode=no \
  --include-modules=virtio_pci,virtio_blk "$release" </dev/null

# update-grub needs a block device, so the first grub.cfg is written by hand.
# no_timer_check: on a busy host the kernel's timer test fails and panics.
options='console=ttyS0 quiet net.ifnames=0 mitigations=off no_timer_check cryptomgr.notests'
# Compiling a system call filter for each service is slow.
options="$options SYSTEMD_SECCOMP=0"
write /etc/default/grub <<EOF
GRUB_TIMEOUT=0
GRUB_TERMINAL=serial
GRUB_CMDLINE_LINUX="$options"
EOF
write /boot/grub/grub.cfg <<EOF
serial
terminal_output serial
set timeout=0
menuentry Debian {
  linux /boot/vmlinuz-$release root=UUID=$root_uuid ro $options
  initrd /boot/initrd.img-$release
}
EOF
for platform in i386-pc x86_64-efi; do
  mkdir -p "/boot/grub/$platform"
  cp "/usr/lib/grub/$platform"/*.mod "/usr/lib/grub/$platform"/*.lst "/boot/grub/$platform"
done

# Each cloud-init stage starts Python again, so the config stage is folded into the first one.
write /etc/cloud/cloud.cfg.d/99-lab.cfg <<EOF
datasource_list: [ NoCloud, None ]
ssh_genkeytypes: [ed25519]
ssh_quiet_keygen: true
system_info:
  network:
    renderers: [networkd]
cloud_init_modules: [bootcmd, write-files, growpart, resizefs, set_hostname, update_hostname,
  update_etc_hosts, users-groups, ssh, set-passwords, runcmd]
cloud_config_modules: []
cloud_final_modules: [scripts-per-boot, scripts-user, final-message, power-state-change]
EOF

# The same settings as in the small guest (lab/guest/init).
cat >>/etc/redis/redis.conf <<EOF
bind 0.0.0.0
protected-mode no
save ""
hz 1
appendonly yes
appendfsync always
EOF
echo 'vm.overcommit_memory = 1' | write /etc/sysctl.d/redis.conf

write /etc/systemd/system/novacron-witness.service <<'EOF'
[Unit]
Description=NovaCron lab witness: memory load and self-checks
After=cloud-init.service

[Service]
Environment=WITNESS_OPTIONS=pattern=16M
EnvironmentFile=-/etc/default/novacron-witness
ExecStart=/usr/local/bin/novacron-witness $WITNESS_OPTIONS
StandardOutput=null

[Install]
WantedBy=multi-user.target
EOF
write /etc/systemd/system.conf.d/slow-cpu.conf <<EOF
[Manager]
DefaultTimeoutStartSec=10min
EOF
write /etc/systemd/system/systemd-udev-trigger.service.d/few-devices.conf <<EOF
[Service]
ExecStart=
ExecStart=udevadm trigger -c add -s block -s net -s virtio -s virtio-ports -s pci -s input
ExecStart=udevadm trigger -c add /sys/class/tty/ttyS0
EOF
# For the power button.
printf '%s\n' button evdev | write /etc/modules-load.d/power-button.conf
mkdir -p /etc/systemd/system-generators
for generator in $(ls /lib/systemd/system-generators | grep -v -e fstab -e getty); do
  ln -s /dev/null "/etc/systemd/system-generators/$generator"
done
ln -s /lib/systemd/system/cloud-init.target /etc/systemd/system/multi-user.target.wants/
systemctl enable systemd-networkd.service novacron-witness.service
systemctl mask cloud-config.service systemd-networkd-wait-online.service getty@tty1.service \
  getty-static.service e2scrub_reap.service e2scrub_all.timer fstrim.timer apt-daily.timer \
  apt-daily-upgrade.timer dpkg-db-backup.timer systemd-pstore.service systemd-binfmt.service \
  proc-sys-fs-binfmt_misc.automount dev-hugepages.mount sys-kernel-debug.mount \
  sys-kernel-tracing.mount sys-kernel-config.mount sys-fs-fuse-connections.mount \
  modprobe@.service systemd-network-generator.service cloud-init-hotplugd.socket

# Remove what came from the build machine or must be unique to each VM.
rm -rf /etc/ssh/ssh_host_* /etc/dpkg/dpkg.cfg.d/99mmdebstrap /var/lib/dbus/machine-id \
  /var/log/journal /etc/.resolv.conf.systemd-resolved.bak
echo localhost >/etc/hostname
echo '127.0.0.1 localhost' >/etc/hosts
ln -sf ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
journalctl --update-catalog
touch /etc/.updated /var/.updated
