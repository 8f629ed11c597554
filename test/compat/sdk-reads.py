"""Reads a cluster through the generated Python SDK, which raises if a result does not parse."""

import json
import os

import novacron
from novacron.api.flags import list_flags
from novacron.api.hosts import get_host, list_hosts
from novacron.api.migrations import list_migrations
from novacron.api.protections import list_protections
from novacron.api.repositories import list_repositories
from novacron.api.status import get_status
from novacron.api.vms import list_points, list_vms

api = novacron.connect(os.environ["NOVACRON_API_URL"], os.environ["NOVACRON_API_TOKEN"])
results = {
    "flags": list_flags.sync(client=api),
    "host": get_host.sync("h2", client=api),
    "hosts": list_hosts.sync(client=api),
    "migrations": list_migrations.sync(client=api, vm="db", limit=1),
    "points": list_points.sync("db", client=api, limit=1),
    "protections": list_protections.sync(client=api),
    "repositories": list_repositories.sync(client=api),
    "status": get_status.sync(client=api),
    "vms": list_vms.sync(client=api),
}
print(json.dumps({name: result.to_dict() for name, result in results.items()}))
