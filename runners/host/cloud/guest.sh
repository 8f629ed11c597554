#!/bin/sh
# Runs as root inside a Linux guest, with the other scripts of its folder beside it:
#   sh guest.sh inspect|prepare
#
# inspect prints "KEY VALUE" lines and changes nothing. prepare corrects what would keep the guest
# from working on other hardware; it can be repeated, and keeps the files that it replaces.
#
# In a helper guest, COPY_UUIDS has a line "PATH UUID" for each device path that is certain, and
# HOST_MAC is the address of the new network card if the target is a host.
set -eu
export PATH="$PATH:/usr/sbin:/sbin:/usr/bin:/bin" LC_ALL=C
umask 022
mode=${1:-} started=$(date +%s)
fail() { echo "$1" >&2; exit "${2:-1}"; }
case $mode in inspect | prepare) ;; *) fail 'usage: sh guest.sh inspect|prepare' 2 ;; esac

# A confined agent would take the files that it may not read for absent.
if grep -qs qemu_ga_t /proc/self/attr/current && ! grep -qs 0 /sys/fs/selinux/enforce; then
  fail 'SELinux confines the guest agent' 77
fi
[ "$(id -u)" = 0 ] || fail 'this script must run as root' 77

has() { command -v "$1" >/dev/null; }
is_copy() { [ -n "${COPY_UUIDS+set}" ]; }
first() { for path; do [ ! -e "$path" ] || { echo "$path" && return; }; done; }
files() { for path; do [ ! -f "$path" ] || echo "$path"; done; }
# Sorts paths by file name. Of those with one name, the first hides the others.
by_name() {
  for path; do [ ! -e "$path" ] || echo "${path##*/}/$path"; done | sort -s -u -t / -k 1,1 |
    cut -d / -f 2-
}
# Not beside the file, because some folders are read whole.
back_up() {
  backup=/var/lib/novacron-before$1
  [ "$1" != /etc/fstab ] || backup=/etc/fstab.before-novacron
  mkdir -p "${backup%/*}"
  [ -e "$backup" ] || cp -p "$1" "$backup"
}
add_line() { grep -qsxF "$2" "$1" || printf '\n%s\n' "$2" >>"$1"; }

. "$(dirname "$0")/boot.sh"
. "$(dirname "$0")/disks.sh"
. "$(dirname "$0")/network-rules.sh"
. "$(dirname "$0")/network.sh"

unit=/etc/systemd/system/novacron-health.service

runs_cloud_init() {
  has cloud-init && [ ! -e /etc/cloud/cloud-init.disabled ] &&
    ! echo "$command_line" | grep -q cloud-init=disabled
}
# Even with a trusted cache, it may then ask that provider for the network's settings at each boot.
has_provider_datasource() {
  grep -qsE 'DataSource(Ec2|Azure|GCE)' /var/lib/cloud/instance/datasource
}
# It has none if it has never found a data source, and would find one in a cloud.
has_instance_cache() { [ -e /var/lib/cloud/instance/obj.pkl ]; }
identity_problems() {
  if ! runs_cloud_init; then return; fi
  if has_provider_datasource; then
    echo "fixable cloud-init expects its old provider, and may replace the SSH host keys without it"
  elif ! has_instance_cache ||
    ! grep -qs '^manual_cache_clean: *[Tt]rue' /etc/cloud/cloud.cfg /etc/cloud/cloud.cfg.d/*.cfg
  then echo 'fixable cloud-init would replace the host name and SSH host keys'
  fi
}
keep_identity() {
  if has_provider_datasource || ! has_instance_cache; then
    touch /etc/cloud/cloud-init.disabled
    return
  fi
  echo 'manual_cache_clean: true' >/etc/cloud/cloud.cfg.d/99-novacron.cfg
  touch /var/lib/cloud/instance/manual-clean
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

# What a helper guest writes has no SELinux label, and confined services could not read it.
label_changed_files() {
  grep -qsE '^SELINUX="?(enforcing|permissive)' /etc/selinux/config || return 0
  policy=$(sed -n 's/^SELINUXTYPE=//p' /etc/selinux/config | tr -d '" ')
  contexts=/etc/selinux/${policy:-targeted}/contexts/files/file_contexts
  [ -e "$contexts" ] || return 0
  has setfiles || fail 'SELinux is on and setfiles is missing: install policycoreutils'
  find /etc /boot $(first /var/lib/cloud) -xdev ! -type d ! -fstype vfat \
    -newerct "@$((started - 1))" -exec setfiles "$contexts" $(first /var/lib/novacron-before) {} +
}

inspect() {
  echo "kernel $release"
  driver_states $disk_drivers $network_drivers |
    awk '{ print "driver", $1 } $2 != "unpacked" { print "bootDriver", $1 }'
  disk_problems
  network=$(network_problems)
  identity=$(identity_problems)
  printf '%s\n' "${network:-true has_dhcp}" "${identity:-true keeps_identity}"
  for fact in has_serial_console has_fallback_loader; do
    if "$fact"; then echo "true $fact"; fi
  done
  [ ! -e "$unit" ] || echo 'true has_health_unit'
}

prepare() {
  keep_old_boot_entry
  use_uuids
  update_initramfs
  has_serial_console || add_serial_console
  has_fallback_loader || add_fallback_loader
  add_dhcp
  [ -z "$(identity_problems)" ] || keep_identity
  [ -z "$(first /usr/lib/systemd/systemd /lib/systemd/systemd)" ] || add_health_unit
  if is_copy; then label_changed_files; fi
  sync
}

"$mode"
