image:
  repository: registry.example.net/novacron
temporal:
  address: 192.0.2.11:7430
ledger:
  address: 192.0.2.11
api:
  url: https://vms.example.net
controller:
  enabled: true
