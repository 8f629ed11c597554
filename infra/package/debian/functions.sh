# The start of every maintainer script. deb.ts sets $home, this version's directory, before it.
units=/lib/systemd/system

has_systemd() { [ -d /run/systemd/system ]; }

# Units are copied, because `systemctl enable` would resolve a link to one version for good.
copy_current_units() {
  for path in "$units"/novacron-*.service "$units"/novacron-*.socket; do
    [ -e "/opt/novacron/infra/host/${path##*/}" ] || rm -f "$path"
  done
  if [ -d /opt/novacron/infra/host ]; then
    mkdir -p "$units"
    install -m 644 /opt/novacron/infra/host/novacron-* "$units/"
  fi
  # `novacron init` writes the timer, which must not outlive its service.
  timer=/etc/systemd/system/novacron-backup.timer
  if [ -e "$timer" ] && [ ! -e "$units/novacron-backup.service" ] \
    && [ ! -e "${timer%.timer}.service" ]; then
    if has_systemd; then systemctl stop novacron-backup.timer; fi
    rm -f "$timer" /etc/systemd/system/timers.target.wants/novacron-backup.timer
  fi
  if has_systemd; then systemctl daemon-reload; fi
}
