# Each alert has a runbook in docs/operations/alerts.md and a case in alerts.test.yaml.
groups:
  - name: novacron
    rules:
      - alert: NovaCronHostSilent
        expr: max by (host) (novacron_host_silent_seconds and novacron_host_edge == 0) > 20
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: Host {{ $labels.host }} sends no heartbeat
          runbook: docs/operations/alerts.md#novacronhostsilent
      - alert: NovaCronHostCheckFailing
        expr: max by (host, check) (novacron_host_check_failing) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Host {{ $labels.host }} fails its check {{ $labels.check }}
          runbook: docs/operations/alerts.md#novacronhostcheckfailing
      - alert: NovaCronVmDown
        expr: max by (vm, host) (novacron_vm_starting) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: VM {{ $labels.vm }} should run on {{ $labels.host }} but does not
          runbook: docs/operations/alerts.md#novacronvmdown
      - alert: NovaCronIncidentNeedsPerson
        expr: >
          max by (subject, cause) (novacron_incident_open{state=~"waiting|escalated",
          acknowledged="false"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The incident of {{ $labels.subject }} waits for a person
          runbook: docs/operations/alerts.md#novacronincidentneedsperson
      - alert: NovaCronIncidentUnacknowledged
        expr: max by (subject) (novacron_incident_open{acknowledged="false"}) == 1
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: Nobody has taken the incident of {{ $labels.subject }} for 30 minutes
          runbook: docs/operations/alerts.md#novacronincidentunacknowledged
      - alert: NovaCronPoolStuck
        expr: max by (pool) (novacron_pool_stuck) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Pool {{ $labels.pool }} cannot do what it should
          runbook: docs/operations/alerts.md#novacronpoolstuck
      - alert: NovaCronPoolDown
        expr: >
          max by (pool) (novacron_pool_members{phase="serving"}) == 0
          and max by (pool) (novacron_pool_size) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No member of pool {{ $labels.pool }} serves
          runbook: docs/operations/alerts.md#novacronpooldown
      - alert: NovaCronVmUnhealthy
        expr: max by (vm) (novacron_vm_health{state="unhealthy"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: VM {{ $labels.vm }} fails its health checks
          runbook: docs/operations/alerts.md#novacronvmunhealthy
      - alert: NovaCronHealthUnknown
        expr: max by (vm) (novacron_vm_health{state="unknown"}) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: VM {{ $labels.vm }} cannot be checked
          runbook: docs/operations/alerts.md#novacronhealthunknown
      - alert: NovaCronAvailabilityBurnsFast
        expr: >
          (avg_over_time(novacron:vm_availability:burn_rate[1h]) > 14.4
          and avg_over_time(novacron:vm_availability:burn_rate[5m]) > 14.4)
          or (avg_over_time(novacron:vm_availability:burn_rate[6h]) > 6
          and avg_over_time(novacron:vm_availability:burn_rate[30m]) > 6)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: VMs are down so much that the error budget lasts two days at most
          runbook: docs/operations/alerts.md#novacronavailabilityburnsfast
      - alert: NovaCronAvailabilityBurnsSlowly
        expr: >
          avg_over_time(novacron:vm_availability:burn_rate[3d]) > 1
          and avg_over_time(novacron:vm_availability:burn_rate[6h]) > 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: VMs have missed their availability objective for days
          runbook: docs/operations/alerts.md#novacronavailabilityburnsslowly
      # `increase` extrapolates, so two events give a little more than 2.
      - alert: NovaCronMigrationsFail
        expr: >
          sum(increase(novacron_workflows_total{workflow="migrateVm", result="failed"}[6h])) > 2.5
          and sum(increase(novacron_workflows_total{workflow="migrateVm", result="failed"}[30m])) > 0
          and sum(increase(novacron_workflows_total{workflow="migrateVm", result="failed"}[6h]))
          / sum(increase(novacron_workflows_total{workflow="migrateVm", result=~"completed|failed"}[6h]))
          > 6 * (1 - scalar(novacron:migration_success:objective))
        labels: {severity: warning}
        annotations:
          summary: Migrations fail six times as often as their objective allows
          runbook: docs/operations/alerts.md#novacronmigrationsfail
      - alert: NovaCronMigrationsPauseLong
        expr: >
          (sum(increase(novacron_move_downtime_seconds_count[6h]))
          - sum(increase(novacron_move_downtime_seconds_bucket{le="0.1"}[6h]))) > 2.5
          and (sum(increase(novacron_move_downtime_seconds_count[30m]))
          - sum(increase(novacron_move_downtime_seconds_bucket{le="0.1"}[30m]))) > 0
          and (sum(increase(novacron_move_downtime_seconds_count[6h]))
          - sum(increase(novacron_move_downtime_seconds_bucket{le="0.1"}[6h])))
          / sum(increase(novacron_move_downtime_seconds_count[6h]))
          > 6 * (1 - scalar(novacron:migration_downtime_100ms:objective))
        labels: {severity: warning}
        annotations:
          summary: Most migrations pause their VMs for more than 100 ms
          runbook: docs/operations/alerts.md#novacronmigrationspauselong
      - alert: NovaCronRpoAtRisk
        expr: >
          max by (vm) (novacron_replication_rpo_at_risk) == 1
          unless max by (vm) (novacron_replication_rpo_missed) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: VM {{ $labels.vm }} is forecast to miss its recovery point objective
          runbook: docs/operations/alerts.md#novacronrpoatrisk
      - alert: NovaCronMigrationUnsettled
        expr: max by (vm) (novacron_vm_unsettled) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The migration of {{ $labels.vm }} has not settled
          runbook: docs/operations/alerts.md#novacronmigrationunsettled
      - alert: NovaCronWorkflowFailed
        expr: >
          sum by (workflow) (increase(novacron_workflows_total{result="failed",
          workflow!="runDrill"}[30m])) > 0
        labels: {severity: warning}
        annotations:
          summary: A {{ $labels.workflow }} workflow has failed
          runbook: docs/operations/alerts.md#novacronworkflowfailed
      - alert: NovaCronRpoMissed
        expr: max by (vm) (novacron_replication_rpo_missed) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: VM {{ $labels.vm }} misses its recovery point objective
          runbook: docs/operations/alerts.md#novacronrpomissed
      - alert: NovaCronRecoveryAtRisk
        expr: max by (vm) (novacron_replication_recovery_at_risk) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A recovery of VM {{ $labels.vm }} would be late or fail
          runbook: docs/operations/alerts.md#novacronrecoveryatrisk
      - alert: NovaCronDrillFailed
        expr: >
          novacron:drill_timestamp:max14d{outcome="failed"} unless on (plan)
          (novacron:drill_timestamp:max14d{outcome="passed"} > on (plan)
          novacron:drill_timestamp:max14d{outcome="failed"})
        labels: {severity: warning}
        annotations:
          summary: The last drill of plan {{ $labels.plan }} failed
          runbook: docs/operations/alerts.md#novacrondrillfailed
      - alert: NovaCronScheduleMissed
        expr: max by (schedule) (increase(novacron_schedule_missed_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: Schedule {{ $labels.schedule }} missed a firing
          runbook: docs/operations/alerts.md#novacronschedulemissed
      - alert: NovaCronHostCordoned
        expr: max by (host) (novacron_host_cordoned) == 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: Host {{ $labels.host }} has been cordoned for a day
          runbook: docs/operations/alerts.md#novacronhostcordoned
      - alert: NovaCronHostMemoryFull
        expr: >
          max by (host) (novacron_host_memory_assigned_bytes / novacron_host_memory_bytes) > 0.95
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Host {{ $labels.host }} has almost no memory left for VMs
          runbook: docs/operations/alerts.md#novacronhostmemoryfull
      - alert: NovaCronNoLedgerLeader
        expr: absent(novacron_ledger_leader == 1)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The ledger has no leader
          runbook: docs/operations/alerts.md#novacronnoledgerleader
      - alert: NovaCronLedgerMemberSilent
        expr: max by (member) (novacron_ledger_member_silent_seconds) > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Ledger member {{ $labels.member }} does not respond
          runbook: docs/operations/alerts.md#novacronledgermembersilent
      - alert: NovaCronVmsHeld
        expr: max(novacron_ledger_held_vms) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: A restored ledger holds {{ $value }} VMs
          runbook: docs/operations/alerts.md#novacronvmsheld
      - alert: NovaCronLedgerDiskFull
        expr: increase(novacron_ledger_disk_full_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: The ledger at {{ $labels.instance }} cannot write
          runbook: docs/operations/alerts.md#novacronledgerdiskfull
      - alert: NovaCronNoControlWorker
        expr: absent(novacron_workflows_open)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No control worker reaches Temporal
          runbook: docs/operations/alerts.md#novacronnocontrolworker
      - alert: NovaCronTargetDown
        expr: up{job="novacron"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape {{ $labels.instance }}
          runbook: docs/operations/alerts.md#novacrontargetdown
      - alert: NovaCronCertificateNotRenewed
        expr: novacron_certificate_renewal_overdue == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The certificate of {{ $labels.process }} {{ $labels.name }} expires soon
          runbook: docs/operations/alerts.md#novacroncertificatenotrenewed
      - alert: NovaCronAuthorityExpiring
        expr: min by (certificate) (novacron_authority_expiry_seconds) < 30 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The authority's {{ $labels.certificate }} certificate ends within 30 days
          runbook: docs/operations/alerts.md#novacronauthorityexpiring
      - alert: NovaCronBackupOld
        expr: min(novacron_cluster_backup_age_seconds) > 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The newest cluster backup is more than a day old
          runbook: docs/operations/alerts.md#novacronbackupold
      - alert: NovaCronBackupNotCopied
        expr: min(novacron_cluster_backup_off_machine_age_seconds) > 86400
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: No cluster backup of the last day has left the first machine
          runbook: docs/operations/alerts.md#novacronbackupnotcopied
      - alert: NovaCronSiteSuspect
        expr: min by (site) (novacron_site_trust) < 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Site {{ $labels.site }} is suspect
          runbook: docs/operations/alerts.md#novacronsitesuspect
      - alert: NovaCronSiteByzantine
        expr: max by (site) (novacron_site_liar) == 1
        labels: {severity: critical}
        annotations:
          summary: Site {{ $labels.site }} is proven Byzantine
          runbook: docs/operations/alerts.md#novacronsitebyzantine
      - alert: NovaCronDrift
        expr: max by (kind, object, field, actor) (novacron_drift) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.field }} of {{ $labels.kind }}/{{ $labels.object }} differs from the last apply
            (changed by {{ $labels.actor }})
          runbook: docs/operations/alerts.md#novacrondrift
      - alert: NovaCronDriftNotChecked
        expr: novacron_drift_age_seconds > 3 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The API server {{ $labels.instance }} has not looked for drift for three hours
          runbook: docs/operations/alerts.md#novacrondriftnotchecked
      - alert: NovaCronBudgetExceeded
        expr: max by (project) (novacron_project_cost) > max by (project) (novacron_project_budget)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The project {{ $labels.project }} has cost more than its budget this month
          runbook: docs/operations/alerts.md#novacronbudgetexceeded
      - alert: NovaCronBudgetAtRisk
        expr: >-
          max by (project) (novacron_project_projected_cost) > max by (project) (novacron_project_budget)
          unless max by (project) (novacron_project_cost) > max by (project) (novacron_project_budget)
        for: 24h
        labels: {severity: warning}
        annotations:
          summary: The project {{ $labels.project }} will exceed its budget this month
          runbook: docs/operations/alerts.md#novacronbudgetatrisk
      - alert: NovaCronUsageNotSampled
        expr: novacron_usage_sample_age_seconds > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The API server at {{ $labels.instance }} records no usage
          runbook: docs/operations/alerts.md#novacronusagenotsampled
