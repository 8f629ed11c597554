# The input or output holds a join token. Errors go to stderr, which holds none.
- name: Run novacron {{ novacron_words[0] }}
  ansible.builtin.command:
    argv: "{{ [novacron_command] + novacron_words + ['--name', novacron_name] + novacron_dir_option + novacron_options }}"
    stdin: "{{ novacron_token | default(omit) }}"
  register: novacron_result
  changed_when: true
  failed_when: false
  no_log: true

- name: Report why the set-up failed
  when: novacron_result.rc | default(0) != 0
  ansible.builtin.fail:
    msg: "{{ novacron_result.stderr or novacron_result.msg }}"
