novacron_dir_option: "{{ ['--dir', novacron_dir] if novacron_dir else [] }}"
novacron_first_dir: "{{ hostvars[novacron_first_host].novacron_dir | default(novacron_dir) }}"
novacron_first_etc: "{{ novacron_first_dir ~ '/etc' if novacron_first_dir else '/etc/novacron' }}"
