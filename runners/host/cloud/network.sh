# Part of guest.sh: whether the target's network card gets its address by DHCP.

ena_name_rule=/etc/udev/rules.d/71-novacron-ena.rules

is_enabled() {
  [ -n "$(first /etc/systemd/system/*.wants/"$1.service" /etc/rc[S3].d/S??"$1")" ] ||
    { ! is_copy && systemctl is-active --quiet "$1" 2>/dev/null; }
}

# netplan writes the managers' files to /run at each boot, so a copy has none.
if is_copy && [ -n "$(files /etc/netplan/*.yaml)" ]; then
  for step in $(first /usr/libexec/netplan/generate /lib/netplan/generate) \
    $(first /usr/libexec/netplan/configure); do "$step" >&2; done
fi

managers=$(
  if is_enabled NetworkManager; then echo nm; fi
  if is_enabled systemd-networkd || [ -n "$(files /run/systemd/network/*netplan*.network)" ]; then
    echo networkd
  fi
  if is_enabled wicked; then echo wicked; fi
  if is_enabled networking && [ -e /etc/network/interfaces ]; then echo ifupdown; fi
  if is_enabled network && [ -e /etc/sysconfig/network-scripts/ifup-eth ]; then echo ifcfg; fi
)

has_kernel_names() {
  case $command_line in *net.ifnames=0*) return ;; esac
  for file in /etc/systemd/network/99-default.link /etc/udev/rules.d/80-net-setup-link.rules \
    /etc/udev/rules.d/80-net-name-slot.rules; do
    if [ -e "$file" ] && [ ! -s "$file" ]; then return; fi
  done
  return 1
}

# The names that udev may give to a card with an unknown MAC address.
custom_names() {
  files /etc/udev/rules.d/*.rules | grep -vF "$ena_name_rule" | joined |
    sed -n '/^ *#/d; /{address}/d; /"net"/s/.*[ ,]NAME:\?="\([[:alnum:]_.-]*\)".*/\1/p'
  files /etc/systemd/network/*.link /run/systemd/network/*.link | while read -r file; do
    grep -q MACAddress= "$file" || sed -n 's/^Name=//p' "$file"
  done
  # This generator, as SUSE has it, keeps the names of earlier cards reserved.
  [ -e /usr/lib/udev/rules.d/75-persistent-net-generator.rules ] || return 0
  echo "eth$(files /etc/udev/rules.d/70-persistent-net.rules | joined | grep -c '^[^#]*NAME="eth')"
}

# Prints "NAME:DRIVER" for each card that the target may have.
new_cards() {
  if [ -n "${HOST_MAC:-}" ]; then
    drivers=virtio_net cards='ens16:virtio_net enp0s16:virtio_net'
  else
    drivers=$network_drivers cards='eth0:hv_netvsc ens4:virtio_net ens5:ena'
    # It stands for the names on EC2's newer types, which vary.
    [ -e "$ena_name_rule" ] || cards="$cards enp39s0:ena"
  fi
  names=$(custom_names)
  if has_kernel_names; then names="eth0 $names"; else echo "$cards"; fi
  for name in $names; do for driver in $drivers; do echo "$name:$driver"; done; done
}

# Prints "METHOD NAME MANAGER FILE" for each card. METHOD is none if MANAGER has no rule for it.
card_methods() {
  for manager in $managers; do echo "$manager"; "${manager}_rules"; done |
    awk -F '|' -v cards="$(echo $(new_cards))" -v mac="${HOST_MAC:-unknown}" '
      function matches(value, patterns, is_negated) {
        is_negated = gsub(/(^| )!/, " ", patterns)
        gsub(/^ +| +$/, "", patterns); gsub(/\./, "[.]", patterns); gsub(/\?/, ".", patterns)
        gsub(/\*/, ".*", patterns); gsub(/\[!/, "[^", patterns); gsub(/ +/, "|", patterns)
        return patterns == "" || (value ~ "^(" patterns ")$") != (is_negated > 0)
      }
      BEGIN { count = split(cards, list, " ") }
      NF == 1 { managers[++last] = $1; next }
      { for (n = 1; n <= count; n++) {
          split(list[n], card, ":")
          if (decided[n, last] || !matches(card[2], $3) || !matches(mac, $4)) continue
          # A rule with the MAC address of the card may also rename it.
          if ($4 == "" && !matches(card[1], $2)) continue
          decided[n, last] = 1
          if ($1 == "unmanaged" || method[n] == "static") continue
          # Only the card of a host has such a name or that address, so the rule is meant for it.
          method[n] = $4 != "" || $2 ~ /s16$/ ? "dhcp" : $1
          source[n] = managers[last] " " $5
      } }
      END { for (n = 1; n <= count; n++) {
        for (m = 1; m <= last && method[n] == ""; m++) {
          if (!decided[n, m]) { method[n] = "none"; source[n] = managers[m] }
        }
        split(list[n], card, ":")
        print method[n] == "" ? "unmanaged" : method[n], card[1], source[n]
      } }'
}

can_add_dhcp() {
  case $1 in ifupdown | ifcfg) has dhclient || has dhcpcd || has udhcpc ;; esac
}

network_problems() {
  methods=$(card_methods)
  printf '%s\n' "$methods" | while read -r method name manager file; do
    case $method in
      static) printf 'manual %s would set up a new network card without DHCP: %s\n' "$file" \
        'use DHCP there, or bind it to the MAC address' ;;
      unmanaged) echo 'manual no known network manager would set up a new network card' ;;
      none) if can_add_dhcp "$manager"; then echo 'fixable a new network card would not use DHCP'
        else echo 'manual there is no DHCP client: install one'; fi ;;
    esac
  done | sort -u
  case " $command_line" in
    *' ip='[0-9]*) echo 'manual the kernel command line sets a fixed address: remove ip=' ;;
  esac
}

# Each adds a last rule, so that the present cards keep their settings.
networkd_add_dhcp() {
  printf '[Match]\nName=en* eth* %s\n\n[Network]\nDHCP=yes\n' "$(echo $(custom_names))" \
    >/etc/systemd/network/zz-novacron-dhcp.network
}
nm_add_dhcp() (
  # It ignores a profile that others can read. multi-connect=3 serves several cards at once.
  umask 077
  printf '%s\n' '[connection]' id=novacron-dhcp uuid=6f1d3c0e-52b7-4a8e-9c41-0b7e5d2a9f63 \
    type=ethernet autoconnect-priority=-999 multi-connect=3 '[ipv4]' method=auto \
    >/etc/NetworkManager/system-connections/novacron-dhcp.nmconnection
)
wicked_add_dhcp() {
  printf '%s\n' BOOTPROTO=dhcp STARTMODE=hotplug >"/etc/sysconfig/network/ifcfg-$1"
}
ifupdown_add_dhcp() {
  back_up /etc/network/interfaces
  printf '\nallow-hotplug %s\niface %s inet dhcp\n' "$1" "$1" >>/etc/network/interfaces
}
ifcfg_add_dhcp() {
  printf '%s\n' "DEVICE=$1" TYPE=Ethernet BOOTPROTO=dhcp ONBOOT=yes \
    >"/etc/sysconfig/network-scripts/ifcfg-novacron-$1"
}

add_dhcp() {
  card_methods | sort -u | while read -r method name manager; do
    [ "$method" = none ] && can_add_dhcp "$manager" || continue
    case $name:$manager in
      # These managers need the exact name.
      enp39s0:if* | enp39s0:wicked)
        echo 'SUBSYSTEM=="net", ACTION=="add", DRIVERS=="ena", NAME="ens5"' >"$ena_name_rule" ;;
      *) "${manager}_add_dhcp" "$name" ;;
    esac
  done
}
