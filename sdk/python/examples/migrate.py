"""Migrates a VM: `python migrate.py VM HOST`."""

import os
import sys

import novacron
from novacron.api.vms import get_vm, migrate_vm
from novacron.models import MigrateVmRequest

name, host = sys.argv[1:]
api = novacron.connect(os.environ["NOVACRON_API_URL"], os.environ["NOVACRON_API_TOKEN"])

started = migrate_vm.sync(name, client=api, body=MigrateVmRequest(to=host))
novacron.wait(api, started, on_progress=lambda now: print(f"{now.percent or 0} %"))
if vm := get_vm.sync(name, client=api):
    print(f"{name} runs on {vm.host}")
