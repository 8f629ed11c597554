#!/bin/sh
# Runs as root inside a Linux guest:  guest.sh inspect|prepare "DISK DRIVERS" "NETWORK DRIVERS"
#
# inspect prints "KEY VALUE" lines and changes nothing. prepare corrects what would keep the guest
# from booting in a cloud; it can be repeated, and keeps the old kernel, initramfs and fstab.
set -eu
export PATH="$PATH:/usr/sbin:/sbin:/usr/bin:/bin" LC_ALL=C
mode=$1 disk_drivers=$2 network_drivers=$3
has() { command -v "$1" >/dev/null; }
first() { for path; do [ ! -e "$path" ] || { echo "$path" && return; }; done; }

# Boot loaders start the newest kernel, which need not be the running one.
kernel=$(ls /boot/vmlinuz-* | grep -v rescue | sort -V | tail -n 1)
release=${kernel#/boot/vmlinuz-}
modules=/lib/modules/$release
initrd=$(first "/boot/initrd.img-$release" "/boot/initramfs-$release.img" "/boot/initrd-$release")
grub=$(first /boot/grub/grub.cfg /boot/grub2/grub.cfg)
unit=/etc/systemd/system/novacron-health.service
device_path='/dev/(x?vd|sd|hd|nvme|disk/by-(id|path)/)[^ ]*'

command_line() {
  if has grubby; then grubby --info=DEFAULT | sed -n 's/^args="\(.*\)"/\1/p; s/^root=/&/p' | xargs
  elif [ -n "$grub" ]; then sed -n 's/^[[:space:]]*linux[[:space:]]*[^ ]* *//p' "$grub" | head -n 1
  else cat /proc/cmdline; fi
}
module_names() { sed -n 's/.*\///; s/\.ko.*//p' | tr - _; }
packed=$(if has lsinitramfs; then lsinitramfs "$initrd"; else lsinitrd "$initrd"; fi 2>/dev/null ||
  true)
# Prints "NAME STATE" for those of the drivers that the kernel has. A module is "packed" if it and
# all that it depends on are in the initramfs, else "unpacked"; the third state is "built-in".
driver_states() {
  echo "$packed" | module_names | awk -v wanted=" $* " '
    function name(path) { gsub(/.*\/|\.ko.*/, "", path); gsub(/-/, "_", path); return path }
    !list { packed[$1]; next }
    !index(wanted, " " name($1) " ") { next }
    list == "built-in" { print name($1), list; next }
    { state = "packed"; for (n = 1; n <= NF; n++) if (!(name($n) in packed)) state = "unpacked"
      print name($1), state }
  ' - list=built-in "$modules/modules.builtin" list=modules "$modules/modules.dep"
}
device_paths() {
  { awk '$1 !~ /^#/ && $4 !~ /nofail|noauto/ { print $1 }' /etc/fstab; command_line; } |
    grep -oE "$device_path" || true
}
esp() { ls -d /boot/efi/EFI /efi/EFI /boot/EFI 2>/dev/null | head -n 1; }
has_fallback_loader() { [ -n "$(esp)" ] && find "$(esp)" -ipath '*/boot/bootx64.efi' | grep -q .; }
has_serial_console() { command_line | grep -q 'console=ttyS0'; }
is_active() { systemctl is-active --quiet "$1" 2>/dev/null; }
has_dhcp() {
  is_active NetworkManager && return
  if ! is_active systemd-networkd; then
    command_line | grep -q net.ifnames=0 && grep -rqs 'iface eth0 inet dhcp' /etc/network
    return
  fi
  # The first file that matches a card decides, and a new card matches no MAC address.
  for file in $(ls /etc/systemd/network/*.network /run/systemd/network/*.network 2>/dev/null |
    sort -t / -k 5); do
    grep -qE '^(Permanent)?MACAddress=' "$file" && continue
    grep -qE '^Name=(.* )?(eth0|e[a-z]*\*|\*)|^Type=ether' "$file" || continue
    grep -qE '^DHCP=(yes|true|ipv4)' "$file"
    return
  done
  return 1
}
keeps_identity() {
  ! has cloud-init || [ -e /etc/cloud/cloud-init.disabled ] ||
    grep -rqs '^manual_cache_clean: *[Tt]rue' /etc/cloud
}

inspect() {
  echo "kernel $release"
  driver_states $disk_drivers $network_drivers |
    awk '{ print "driver", $1 } $2 != "unpacked" { print "bootDriver", $1 }'
  device_paths | sed 's/^/devicePath /'
  for fact in has_serial_console has_fallback_loader has_dhcp keeps_identity; do
    if "$fact"; then echo "true $fact"; fi
  done
  [ ! -e "$unit" ] || echo 'true has_health_unit'
}

keep_old_boot_entry() {
  [ -n "$grub" ] || { echo 'the boot loader is not GRUB: prepare this guest by hand' >&2; exit 1; }
  custom=${grub%/*}/custom.cfg
  if ! grep -qs 'Before NovaCron' "$custom"; then
    cp "$kernel" /boot/novacron-old-kernel
    cp "$initrd" /boot/novacron-old-initrd
    boot=$(grub-mkrelpath /boot 2>/dev/null || grub2-mkrelpath /boot)
    printf 'menuentry "Before NovaCron" {\n  linux %s %s\n  initrd %s\n}\n' \
      "${boot%/}/novacron-old-kernel" "$(command_line)" "${boot%/}/novacron-old-initrd" >>"$custom"
  fi
  grep -q custom.cfg "$grub" || echo 'source $prefix/custom.cfg' >>"$grub"
}

# With the generator that made the present one, and so that kernel updates keep the drivers.
add_boot_drivers() {
  driver_states $disk_drivers | grep -q unpacked || return 0
  wanted=$(driver_states $disk_drivers virtio_blk | awk '$2 != "built-in" { printf " %s", $1 }')
  if [ -d /etc/initramfs-tools ]; then printf '%s\n' $wanted >>/etc/initramfs-tools/modules; fi
  if has mktirfs && ! echo "$packed" | grep -q scripts/; then
    mktirfs -o "$initrd.new" --auto-modules=no \
      --include-modules="$(echo $(echo "$packed" | module_names) $wanted | tr ' ' ,)" "$release"
  elif has mkinitramfs; then mkinitramfs -o "$initrd.new" "$release"
  else
    echo "add_drivers+=\"$wanted \"" >/etc/dracut.conf.d/novacron.conf
    dracut --force "$initrd.new" "$release"
  fi
  sync "$initrd.new"
  mv "$initrd.new" "$initrd"
}

use_uuids() {
  for path in $(device_paths); do
    uuid=$(blkid -o value -s UUID "$path") && [ -n "$uuid" ] || continue
    [ -e /etc/fstab.before-novacron ] || cp /etc/fstab /etc/fstab.before-novacron
    for file in /etc/fstab /etc/default/grub "$grub" /boot/loader/entries/*.conf; do
      [ ! -e "$file" ] || sed -i -E "s#(^|=)$path([[:space:]\"]|\$)#\1UUID=$uuid\2#" "$file"
    done
  done
}

add_serial_console() {
  console='console=tty0 console=ttyS0,115200'
  if has grubby; then grubby --update-kernel=ALL --args="$console"; return; fi
  echo "GRUB_CMDLINE_LINUX=\"\$GRUB_CMDLINE_LINUX $console\"" >>/etc/default/grub
  sed -i "s/^[[:space:]]*linux[[:space:]].*/& $console/" "$grub"
}

# The whole folder, because shim and GRUB look for their other parts beside themselves.
add_fallback_loader() {
  loader=$(ls "$(esp)"/*/shimx64.efi 2>/dev/null || ls "$(esp)"/*/grubx64.efi)
  loader=$(echo "$loader" | head -n 1)
  mkdir -p "$(esp)/BOOT"
  cp -r "${loader%/*}"/* "$(esp)/BOOT/"
  cp "$loader" "$(esp)/BOOT/BOOTX64.EFI"
}

add_health_unit() {
  # A login prompt that starts at the same moment can discard one line.
  cat >"$unit" <<'UNIT'
[Unit]
Description=Reports a finished boot to NovaCron on the serial console
After=multi-user.target

[Service]
ExecStart=/bin/sh -c 'while [ -x /etc/novacron/health ] && ! /etc/novacron/health; do sleep 2; \
  done; for n in 1 2 3; do echo "novacron-health: ok boot=%b" >/dev/ttyS0; sleep 2; done'

[Install]
WantedBy=multi-user.target
UNIT
  mkdir -p /etc/systemd/system/multi-user.target.wants
  ln -sf "$unit" /etc/systemd/system/multi-user.target.wants/
}

prepare() {
  keep_old_boot_entry
  add_boot_drivers
  use_uuids
  has_serial_console || add_serial_console
  if [ -d /sys/firmware/efi ] && ! has_fallback_loader; then add_fallback_loader; fi
  if ! has_dhcp && is_active systemd-networkd; then
    printf '[Match]\nName=en* eth*\n\n[Network]\nDHCP=yes\n' \
      >/etc/systemd/network/zz-novacron-dhcp.network
  fi
  if ! keeps_identity; then
    echo 'manual_cache_clean: true' >/etc/cloud/cloud.cfg.d/99-novacron.cfg
    [ ! -d /var/lib/cloud/instance ] || touch /var/lib/cloud/instance/manual-clean
  fi
  [ ! -d /run/systemd/system ] || add_health_unit
  sync
}

"$mode"
