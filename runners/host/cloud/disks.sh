# Part of guest.sh: settings that find a disk by its position, bus or serial number.

lvm_devices=/etc/lvm/devices/system.devices

# Fails unless a UUID means this device and no other.
uuid_of() {
  if is_copy; then uuid=$(echo "$COPY_UUIDS" | awk -v path="$1" '$1 == path { print $2 }')
  else uuid=$(blkid -c /dev/null -o value -s UUID "$1"); fi
  [ -n "$uuid" ] || return 1
  # The disks of one Btrfs file system share theirs.
  [ "$(blkid -c /dev/null -o value -s TYPE -t "UUID=$uuid" | grep -vc btrfs)" -le 1 ] || return 1
  echo "$uuid"
}

# Runs an awk program on files, without their comments. Its `found` prints "FORM PATH FILE".
scan() {
  program=$1
  shift
  files "$@" | while read -r file; do scan_text "$program" "$file" <"$file"; done
}
scan_text() {
  place=$2 awk '
    function found(form, text, path) {
      while (match(text, /\/dev\/(x?vd|sd|hd|nvme|disk\/(by-id|by-path|azure)\/)[^ \t,"\047|]*/)) {
        path = substr(text, RSTART, RLENGTH)
        text = substr(text, RSTART + RLENGTH)
        # These names come from the content of a disk, as does /dev/GROUP/VOLUME.
        if (path ~ /by-id\/(dm|md|lvm-pv)-|^\/dev\/[a-zA-Z0-9_.-]+\/[a-zA-Z0-9_.-]+$/) continue
        print form, path, ENVIRON["place"]
      }
    }
    /^[ \t]*[#;]/ { next }
  '"$1"
}

# FORM says what can replace the path: "tag" is UUID=…, "link" is /dev/disk/by-uuid/…, and "none"
# is nothing. "optional" is a tag for a device that may be absent, such as a USB stick.
disk_references() {
  scan '{ found($4 ~ /noauto/ && $4 !~ /automount/ ? "optional" : "tag", $1); found("none", $4) }' \
    /etc/fstab
  # Without its CD, the boot would end in the emergency shell.
  scan '$1 ~ /^\/dev\/(sr[0-9]+|cdrom|dvd)$/ && $4 !~ /noauto|nofail|automount/ {
    print "none", $1, ENVIRON["place"] }' /etc/fstab
  # These options format the device at each boot.
  scan '{ found($4 ~ /(^|,)(swap|tmp|plain)/ ? "none" : "tag", $2); found("none", $3 " " $4) }' \
    /etc/crypttab
  scan '/^RESUME=/ { found("tag", $0) }' \
    /etc/initramfs-tools/initramfs.conf /etc/initramfs-tools/conf.d/*
  scan '/^What *=/ { found("link", $0) }' \
    /etc/systemd/system/*.mount /etc/systemd/system/*.mount.d/*.conf
  # A swap unit is named after its device.
  scan '/^What *=/ { found("none", $0) }' /etc/systemd/system/*.swap
  scan '!/^DEV.*partitions/ { found("none", $0) }' \
    /etc/mdadm.conf /etc/mdadm/mdadm.conf /etc/mdadm.conf.d/*.conf /etc/mdadm/mdadm.conf.d/*.conf
  scan '/^[ \t]*(global_)?filter *=/, /\][ \t]*(#.*)?$/ { found("none", $0) }' \
    /etc/lvm/lvm.conf /etc/lvm/lvmlocal.conf
  echo "$command_line" | scan_text \
    '{ for (n = 1; n <= NF; n++) found($n ~ /^(root|resume)=/ ? "tag" : "none", $n) }' \
    'the kernel command line'
}

# LVM searches again for an entry of the type devname, but not for a lost hardware id.
lvm_hardware_ids() { grep -sE '^IDTYPE=(sys_|wwid_|nvme_|mpath_)' "$lvm_devices"; }

disk_problems() {
  disk_references | while read -r form device place; do
    if [ "$form" != none ] && uuid_of "$device" >/dev/null; then
      printf 'fixable %s names %s, not a UUID\n' "$place" "$device"
    elif [ "$form" = optional ]; then continue
    else printf 'manual %s names %s: replace or remove that path by hand\n' "$place" "$device"; fi
    printf 'devicePath %s\n' "$device"
  done
  lvm_hardware_ids >/dev/null || return 0
  lvm_hardware_ids | sed -n 's/.*DEVNAME=\([^ ]*\).*/devicePath \1/p'
  echo "fixable $lvm_devices limits LVM to the present disks' hardware ids"
}

# replace_path PATH NEW BEFORE FILE…, where the pattern BEFORE matches what precedes the path.
replace_path() {
  pattern="($3)$(printf %s "$1" | sed 's/[][\.*+?(){}^$%]/\\&/g')([[:space:]\"']|\$)" new=$2
  shift 3
  files "$@" | while read -r file; do
    grep -qE "$pattern" "$file" || continue
    back_up "$file"
    sed -i --follow-symlinks -E "s%$pattern%\\1$new\\2%g" "$file"
  done
}

use_uuids() {
  references=$(disk_references)
  printf '%s\n' "$references" | while read -r form device place; do
    [ "${form:-none}" != none ] && uuid=$(uuid_of "$device") || continue
    case $form:$place in
      link:*) replace_path "$device" "/dev/disk/by-uuid/$uuid" '= *' "$place" ;;
      *:/etc/fstab) replace_path "$device" "UUID=$uuid" '^[[:space:]]*' "$place" ;;
      *:/*)
        touch "$stale_initramfs"
        replace_path "$device" "UUID=$uuid" "[[:space:]=\"']" "$place" ;;
      *) use_uuid_at_boot "$device" "$uuid" ;;
    esac
  done
  if lvm_hardware_ids >/dev/null; then
    # Without the file, LVM looks at every disk.
    touch "$stale_initramfs"
    back_up "$lvm_devices"
    rm "$lvm_devices"
  fi
}

use_uuid_at_boot() {
  replace_path "$1" "UUID=$2" 'root=|resume=' /etc/default/grub /etc/default/grub.d/*.cfg \
    /etc/kernel/cmdline "$grub" /boot/loader/entries/*.conf
  has grubby || return 0
  # RHEL 8 has the arguments in GRUB's environment block, whose size is fixed.
  for key in root resume; do
    case " $command_line " in
      *" $key=$1 "*) grubby --update-kernel=ALL --args="$key=UUID=$2" ;;
    esac
  done
}
