# The .deb on the control machine. Empty if NovaCron is installed in another way.
novacron_package: ""
# The inventory host that runs `novacron init`. The others join it.
novacron_first_host: "{{ groups['novacron'] | first }}"
novacron_name: "{{ inventory_hostname_short }}"
# Further options of `novacron init` or `novacron join`, such as [--bridge, br0].
novacron_options: []
# Their --dir; empty for the system's directories.
novacron_dir: ""
novacron_command: novacron
