# Part of guest.sh: reads the settings of each network manager as rules, of which the first that
# matches a card decides. A rule is the line "METHOD|NAMES|DRIVERS|MACS|FILE". METHOD is dhcp,
# static or unmanaged; the next three are lists of patterns, and an empty one matches every card.

# Runs an awk program after reading KEY=VALUE lines. `last` has the last value of each
# "SECTION.KEY", and `all` has all its values.
with_settings() {
  place=$1 awk '
    function rule(method, names, drivers, macs) {
      print method "|" names "|" drivers "|" tolower(macs) "|" ENVIRON["place"]
    }
    function is_on(value) { return tolower(value) ~ /^(y|yes|true|on|1)$/ }
    { gsub(/^[ \t]+|[ \t\r]+$|["\047]/, "") }
    /^\[/ { section = substr($0, 2, length($0) - 2) }
    /^[^#;][^=]*=/ {
      key = value = $0
      sub(/[ \t+]*=.*/, "", key); sub(/^[^=]*=[ \t]*/, "", value); sub(/[ \t]+#.*/, "", value)
      gsub(/;/, " ", value)
      key = section "." key
      last[key] = value
      all[key] = value == "" ? "" : all[key] " " value
    }
    END { '"$2"' }'
}
joined() { while read -r part; do cat "$part" && echo; done; }
networkd_files() {
  by_name /etc/systemd/network/$1 /run/systemd/network/$1 /usr/lib/systemd/network/$1 \
    /lib/systemd/network/$1
}

networkd_rules() {
  networkd_files '*.network' | while read -r file; do
    [ -s "$file" ] || continue
    { echo "$file"; networkd_files "${file##*/}.d/*.conf"; } | joined | with_settings "$file" '
      for (key in last) if (key ~ /^Match\.(Path|Host|Kernel|Firmware)/) is_unsure = 1
      if (all["Match.Type"] !~ /^$|ether|!/ || all["Match.Kind"] !~ /^$|!/) exit
      if (all["Match.Property"] != "" || last["Match.Virtualization"] == "container") exit
      method = is_on(last["Network.DHCP"]) || last["Network.DHCP"] ~ /v4|both/ ? "dhcp" : "static"
      if (is_on(last["Link.Unmanaged"])) method = "unmanaged"
      if (method == "dhcp" && is_unsure) exit
      rule(method, all["Match.Name"], all["Match.Driver"],
        all["Match.MACAddress"] all["Match.PermanentMACAddress"])'
  done
}

ifcfg_files() { files "$1"/ifcfg-* | grep -vE '(-lo|~|\.(bak|old|orig|rpm[a-z]*))$' || true; }

# With the argument nm, as NetworkManager reads them.
ifcfg_rules() {
  ifcfg_files /etc/sysconfig/network-scripts | while read -r file; do
    with_settings "$file" '
      if (tolower(last[".TYPE"]) !~ /^$|ethernet/ || tolower(last[".ONBOOT"]) ~ /^[nf0]/) exit
      if (last[".TYPE"] last[".DEVICE"] last[".HWADDR"] == "") exit
      method = last[".BOOTPROTO"] ~ /dhcp/ ? "dhcp" : "static"
      if ("'"${1:-}"'" == "nm" && tolower(last[".NM_CONTROLLED"]) ~ /^[nf0]/) method = "unmanaged"
      rule(method, last[".DEVICE"], "", last[".HWADDR"])
    ' <"$file"
  done
}

wicked_rules() {
  ifcfg_files /etc/sysconfig/network | while read -r file; do
    with_settings "$file" '
      name = ENVIRON["place"]; sub(/.*ifcfg-/, "", name)
      has_dhcp = last[".BOOTPROTO"] ~ /dhcp($|[^6])/ && last[".STARTMODE"] !~ /^$|off|manual/
      rule(has_dhcp ? "dhcp" : "static", name)' <"$file"
  done
}

nm_settings() {
  conf_files=$(by_name /etc/NetworkManager/conf.d/*.conf /run/NetworkManager/conf.d/*.conf \
    /usr/lib/NetworkManager/conf.d/*.conf)
  { for top in usr run; do echo "$conf_files" | sed -n "\\%^/$top%p"; done
    files /etc/NetworkManager/NetworkManager.conf
    echo "$conf_files" | sed -n '\%^/etc%p'
  } | joined | with_settings NetworkManager.conf "$1"
}

# Of profiles with one priority, the last used one wins, which may be the static one.
nm_profiles() {
  { files /etc/NetworkManager/system-connections/* /run/NetworkManager/system-connections/netplan* \
      /usr/lib/NetworkManager/system-connections/* | while read -r file; do
      with_settings "$file" '
        if (last["connection.type"] !~ /ethernet/ || last["connection.autoconnect"] == "false") exit
        is_port = last["connection.master"] last["connection.controller"] != ""
        printf "%d|", last["connection.autoconnect-priority"]
        rule(last["ipv4.method"] ~ /^$|auto/ && !is_port ? "dhcp" : "static",
          all["connection.interface-name"] all["match.interface-name"], all["match.driver"],
          all["ethernet.mac-address"] all["802-3-ethernet.mac-address"])' <"$file"
    done
    ifcfg_rules nm | sed 's/^/0|/'
  } | sort -t '|' -k 1,1nr -k 2,2r | cut -d '|' -f 2-
}

nm_rules() {
  nm_settings '
    names = last["keyfile.unmanaged-devices"]
    if (names == "" || names ~ /except:type:ethernet/) exit
    gsub(/interface-name:[=~]?|,/, " ", names); gsub(/type:ethernet/, "*", names)
    rule("unmanaged", names)'
  nm_profiles
  # It makes a DHCP profile for a card without one, unless that is off as in RHEL's server package.
  nm_settings '
    gsub(/(mac:)?([0-9a-fA-F][0-9a-fA-F]:)+..|[ ,]/, "", last["main.no-auto-default"])
    if (last["main.no-auto-default"] == "") rule("dhcp")'
}

ifupdown_rules() (
  cd /etc/network
  included=$(awk '$1 == "source" { print $2 }' interfaces
    files $(awk '$1 == "source-directory" { print $2 "/*" }' interfaces) |
      sed -n '\%/[[:alnum:]_-]*$%p')
  awk '
    $1 ~ /^(auto|allow-(auto|hotplug))$/ { for (n = 2; n <= NF; n++) started[++count] = $n }
    $1 == "iface" && $3 == "inet" && method[$2] != "static" {
      method[$2] = $4 == "dhcp" ? "dhcp" : "static"; file[$2] = FILENAME
    }
    END {
      # A card is NAME, /PATTERN or mac/PATTERN, which "=STANZA" may follow.
      for (n = 1; n <= count; n++) {
        parts = split(started[n], sides, "="); stanza = sides[parts]
        if (split(sides[1], card, "/") == 1) card[2] = card[1]
        if (method[stanza] == "") continue
        print method[stanza] "|" (card[1] == "mac" ? "||" tolower(card[2]) : card[2] "||") "|" \
          file[stanza]
      }
      # A bridge or bond starts its ports, and an added rule for DHCP would start these stanzas too.
      for (stanza in file) if (method[stanza] == "static") print "static|" stanza "|||" file[stanza]
    }' /etc/network/interfaces $(files $included)
)
