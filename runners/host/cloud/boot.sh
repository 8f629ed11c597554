# Part of guest.sh: the kernel, its initramfs and the boot loader.

# Those of all providers and of a host, because no agent reaches a guest that is in a cloud.
disk_drivers='nvme hv_vmbus hv_storvsc sd_mod virtio_pci virtio_scsi virtio_blk'
network_drivers='ena hv_netvsc virtio_net'

# Boot loaders start the newest kernel, which need not be the running one.
kernel=$(files /boot/vmlinuz-* | grep -v rescue | sort -V | tail -n 1)
# RHEL's first kernel of a release sorts after its updates.
if has grubby; then
  kernel=$(files "/boot/$(grubby --default-kernel | sed 's%.*/%%')" "$kernel" | head -n 1)
fi
[ -n "$kernel" ] || fail '/boot has no kernel named vmlinuz-*'
release=${kernel#/boot/vmlinuz-}
modules=/lib/modules/$release
[ -e "$modules/modules.dep" ] || fail "$modules has no modules.dep"
initrd=$(first "/boot/initrd.img-$release" "/boot/initramfs-$release.img" "/boot/initrd-$release")
# Before release 9, RHEL keeps the menu of a UEFI guest beside its loader.
grub=$(first /boot/grub/grub.cfg /boot/grub2/grub.cfg)
[ -n "$grub" ] || grub=$(first /boot/efi/EFI/*/grub.cfg)
# Appears when a setting that the initramfs holds has changed, so that a repeated run rebuilds it.
stale_initramfs=/boot/novacron-initramfs-is-stale

# SUSE's images have the command in the variable $linux.
linux_command='^[[:space:]]*[$]\?linux[efi16]*[[:space:]]\+'
command_line=$(
  if has grubby; then grubby --info=DEFAULT | sed -n 's/^args="\(.*\)"/\1/p; s/^root=/&/p' | xargs
  elif [ -n "$grub" ]; then
    sed -n "s/${linux_command}[^[:space:]]*[[:space:]]*//p" "$grub" | head -n 1
  elif is_copy; then sed -n 's/^options *//p' /boot/loader/entries/*.conf | tail -n 1
  else cat /proc/cmdline; fi
)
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
esp() { ls -d /boot/efi/EFI /efi/EFI /boot/EFI 2>/dev/null | head -n 1; }
has_fallback_loader() { [ -n "$(esp)" ] && find "$(esp)" -ipath '*/boot/bootx64.efi' | grep -q .; }
has_serial_console() { echo "$command_line" | grep -q 'console=ttyS0'; }

keep_old_boot_entry() {
  [ -n "$grub" ] || fail 'the boot loader is not GRUB: prepare this guest by hand'
  custom=${grub%/*}/custom.cfg
  if ! grep -qs 'Before NovaCron' "$custom"; then
    cp "$kernel" /boot/novacron-old-kernel
    cp "$initrd" /boot/novacron-old-initrd
    boot=$(grub-mkrelpath /boot 2>/dev/null || grub2-mkrelpath /boot)
    printf 'menuentry "Before NovaCron" {\n  linux %s %s\n  initrd %s\n}\n' \
      "${boot%/}/novacron-old-kernel" "$command_line" "${boot%/}/novacron-old-initrd" >>"$custom"
  fi
  grep -q custom.cfg "$grub" || echo 'source $prefix/custom.cfg' >>"$grub"
}

# dracut assembles only the arrays that are named, and the names may be in its image alone.
packed_volumes() {
  lsinitrd "$initrd" 'etc/cmdline.d/*.conf' | grep -oE 'rd\.(md|lvm)\.[^[:space:]]+' | xargs
}

# With the generator that made the present one, and so that kernel updates keep the drivers.
update_initramfs() {
  [ -e "$stale_initramfs" ] || driver_states $disk_drivers | grep -q unpacked || return 0
  wanted=$(driver_states $disk_drivers | awk '$2 != "built-in" { printf " %s", $1 }')
  if [ -d /etc/initramfs-tools ]; then
    for driver in $wanted; do add_line /etc/initramfs-tools/modules "$driver"; done
  fi
  if has mktirfs && ! echo "$packed" | grep -q scripts/; then
    mktirfs -o "$initrd.new" --auto-modules=no \
      --include-modules="$(echo $(echo "$packed" | module_names) $wanted | tr ' ' ,)" "$release"
  elif has mkinitramfs; then mkinitramfs -o "$initrd.new" "$release"
  else
    echo "add_drivers+=\"$wanted \"" >/etc/dracut.conf.d/novacron.conf
    # It would otherwise fit the image to the helper guest.
    if is_copy; then set -- --no-hostonly --kernel-cmdline "$(packed_volumes)"; fi
    dracut --force "$@" "$initrd.new" "$release"
  fi
  sync "$initrd.new"
  mv "$initrd.new" "$initrd"
  rm -f "$stale_initramfs"
}

add_serial_console() {
  console='console=tty0 console=ttyS0,115200'
  if has grubby; then grubby --update-kernel=ALL --args="$console"; return; fi
  add_line /etc/default/grub "GRUB_CMDLINE_LINUX=\"\$GRUB_CMDLINE_LINUX $console\""
  sed -i --follow-symlinks "s/$linux_command.*/& $console/" "$grub"
}

# The whole folder, because shim and GRUB look for their other parts beside themselves.
add_fallback_loader() {
  [ -n "$(esp)" ] || return 0
  loader=$(first "$(esp)"/*/shimx64.efi "$(esp)"/*/grubx64.efi)
  [ -n "$loader" ] || return 0
  mkdir -p "$(esp)/BOOT"
  [ "${loader%/*}" = "$(esp)/BOOT" ] || cp -r "${loader%/*}"/* "$(esp)/BOOT/"
  cp "$loader" "$(esp)/BOOT/BOOTX64.EFI"
}
