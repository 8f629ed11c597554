<domain type='kvm'>
  <name>web01</name>
  <memory unit='KiB'>2097152</memory>
  <os><type arch='x86_64' machine='q35'>hvm</type></os>
</domain>
