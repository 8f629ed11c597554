#!/bin/sh
# Builds the Debian guest's disk without loop devices: sh build.sh WITNESS OUTPUT
#
# Runs as root in the cache folder, under a lock and in namespaces of its own (see image.ts).
# Progress goes to standard output, everything else to build.log.
set -eu
witness=$1 output=$2 here=$(dirname "$0")
# A concurrent build may have finished while this one waited for the lock.
[ ! -e "$output" ] || exit 0
exec 3>&1 >build.log 2>&1
export PATH="$PATH:/usr/sbin:/sbin" LC_ALL=C
umask 022
progress() { echo "$1" >&3; }

rm -rf --one-file-system partial
mkdir partial
cd partial
trap 'cd .. && rm -rf --one-file-system partial' EXIT

packages='linux-image-cloud-amd64 initramfs-tools tiny-initramfs-core
  grub2-common grub-pc-bin grub-efi-amd64-bin
  systemd-sysv systemd-resolved udev dbus iproute2 e2fsprogs fdisk mtools sudo
  cloud-init cloud-guest-utils openssh-server qemu-guest-agent redis-server'
root_uuid=$(cat /proc/sys/kernel/random/uuid)

progress 'downloading and installing Debian packages (step 1 of 3, the longest)'
cp "$here/configure.sh" configure.sh
cp "$witness" witness
# The initramfs is built once, by configure.sh, and not for every package that asks for it.
mmdebstrap --mode=root --variant=apt --include="$(echo $packages)" \
  --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/man/*' \
  --dpkgopt='path-exclude=/usr/share/locale/*/*' --dpkgopt='path-exclude=/usr/share/doc/*' \
  --dpkgopt='path-include=/usr/share/doc/*/copyright' \
  --essential-hook='chroot "$1" dpkg-divert --local --rename /usr/sbin/update-initramfs' \
  --essential-hook='ln -s /bin/true "$1/usr/sbin/update-initramfs"' \
  --customize-hook='rm "$1/usr/sbin/update-initramfs"' \
  --customize-hook='chroot "$1" dpkg-divert --local --rename --remove /usr/sbin/update-initramfs' \
  --customize-hook='install -m 755 witness "$1/usr/local/bin/novacron-witness"' \
  --customize-hook="chroot \"\$1\" sh -s $root_uuid <configure.sh" \
  bookworm tree 3>&-

progress 'writing partitions and boot loaders (step 2 of 3)'
# The layout of Debian's cloud images: the root partition is last, so that it can grow. In MiB:
bios_start=1 esp_start=2 root_start=34 disk_size=2048
root_size=$((disk_size - root_start - 1))
# The guest's own tools do the work, so the host needs none of them.
mkdir tree/build
truncate -s "${disk_size}M" tree/build/disk.raw
chroot tree sh -eux <<EOF
cd /build
sfdisk --quiet --no-reread --no-tell-kernel disk.raw <<TABLE
label: gpt
disk.raw14: start=${bios_start}MiB, size=1MiB, type=21686148-6449-6E6F-744E-656564454649
disk.raw15: start=${esp_start}MiB, size=$((root_start - esp_start))MiB, type=uefi
disk.raw1: start=${root_start}MiB, size=${root_size}MiB, type=linux
TABLE
modules='part_gpt ext2 normal linux serial'
grub-mkimage -O i386-pc -p '(,gpt1)/boot/grub' -o core.img biosdisk \$modules
grub-mkimage -O x86_64-efi -p '(,gpt1)/boot/grub' -o BOOTX64.EFI \$modules
mformat -C -i esp.img -T $(((root_start - esp_start) * 2048)) -h 64 -s 32 -v ESP ::
mmd -i esp.img ::/EFI ::/EFI/BOOT
mcopy -i esp.img BOOTX64.EFI ::/EFI/BOOT/
EOF
mv tree/build/* .
rmdir tree/build

write_at() { dd of=disk.raw bs=1M seek="$1" oflag=seek_bytes conv=notrunc status=none; }
head -c 440 tree/usr/lib/grub/i386-pc/boot.img | write_at 0
write_at "${bios_start}M" <core.img
write_at "${esp_start}M" <esp.img
# As grub-install does: point the boot sector at core.img (sector 2048, little endian), and the
# first sector of core.img at the rest of it (sector 2049).
printf '\000\010' | write_at 92
printf '\001\010' | write_at $((bios_start * 1048576 + 500))
# Initialized now, or the guest would do it in the background after every first boot.
mke2fs -q -F -t ext4 -U "$root_uuid" -L root -d tree \
  -E "offset=$((root_start * 1048576)),nodiscard,lazy_itable_init=0" disk.raw "${root_size}M"

progress 'converting the disk to qcow2 (step 3 of 3)'
qemu-img convert -f raw -O qcow2 disk.raw disk.qcow2
sync disk.qcow2
rm -f ../*.qcow2
mv disk.qcow2 "$output"
