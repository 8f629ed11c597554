- name: Set up a NovaCron cluster
  hosts: novacron
  become: true
  roles: [novacron]
