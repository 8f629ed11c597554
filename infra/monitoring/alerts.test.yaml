# `promtool test rules alerts.test.yaml`. Each alert is quiet at minute 9 and fires later, once.
rule_files: [slo.yaml, alerts.yaml]
tests:
  - name: NovaCronHostSilent
    interval: 1m
    input_series:
      - {series: 'novacron_host_silent_seconds{host="h1"}', values: 1x9 60x9}
      - {series: 'novacron_host_edge{host="h1"}', values: 0x19}
      - {series: 'novacron_host_silent_seconds{host="shop"}', values: 900x19}
      - {series: 'novacron_host_edge{host="shop"}', values: 1x19}
    alert_rule_test: [{alertname: NovaCronHostSilent, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronHostSilent", alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{value: 1}]
  - name: NovaCronHostCheckFailing
    interval: 1m
    input_series:
      - {series: 'novacron_host_check_failing{host="h1", check="units"}', values: _x9 1x9}
    alert_rule_test: [{alertname: NovaCronHostCheckFailing, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronHostCheckFailing", alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{value: 1}]
  - name: NovaCronVmDown
    interval: 1m
    input_series:
      - {series: 'novacron_vm_starting{vm="db", host="h1"}', values: _x8 1x9}
    alert_rule_test: [{alertname: NovaCronVmDown, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronVmDown", alertstate="firing"})'
        eval_time: 13m
        exp_samples: [{value: 1}]
  - name: NovaCronIncidentNeedsPerson
    interval: 1m
    input_series:
      - {series: 'novacron_incident_open{subject="waitingfalse", state="waiting", acknowledged="false"}', values: _x9 1x9}
      - {series: 'novacron_incident_open{subject="waitingtrue", state="waiting", acknowledged="true"}', values: 1x19}
      - {series: 'novacron_incident_open{subject="repairingfalse", state="repairing", acknowledged="false"}', values: 1x19}
    alert_rule_test: [{alertname: NovaCronIncidentNeedsPerson, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronIncidentNeedsPerson", alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{value: 1}]
  - name: NovaCronIncidentUnacknowledged
    interval: 1m
    input_series:
      - {series: 'novacron_incident_open{subject="escalatedfalse", state="escalated", acknowledged="false"}', values: 1x40}
      - {series: 'novacron_incident_open{subject="escalatedtrue", state="escalated", acknowledged="true"}', values: 1x40}
    alert_rule_test: [{alertname: NovaCronIncidentUnacknowledged, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronIncidentUnacknowledged", alertstate="firing"})'
        eval_time: 31m
        exp_samples: [{value: 1}]
  - name: NovaCronPoolStuck
    interval: 1m
    input_series:
      - {series: 'novacron_pool_stuck{pool="web"}', values: 1x19}
      - {series: 'novacron_pool_stuck{pool="jobs"}', values: 0+0x19}
    alert_rule_test: [{alertname: NovaCronPoolStuck, eval_time: 4m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronPoolStuck", alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{value: 1}]
  - name: NovaCronPoolDown
    interval: 1m
    input_series:
      - {series: 'novacron_pool_members{pool="web", phase="serving"}', values: 0+0x19}
      - {series: 'novacron_pool_size{pool="web"}', values: 2x19}
      - {series: 'novacron_pool_members{pool="jobs", phase="serving"}', values: 0+0x19}
      - {series: 'novacron_pool_size{pool="jobs"}', values: 0+0x19}
    alert_rule_test: [{alertname: NovaCronPoolDown, eval_time: 4m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronPoolDown", alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{value: 1}]
  - name: NovaCronVmUnhealthy
    interval: 1m
    input_series:
      - {series: 'novacron_vm_health{vm="db", state="unhealthy"}', values: 1x19}
      - {series: 'novacron_vm_health{vm="web", state="unknown"}', values: 1x19}
    alert_rule_test: [{alertname: NovaCronVmUnhealthy, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronVmUnhealthy", alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{value: 1}]
  - name: NovaCronHealthUnknown
    interval: 1m
    input_series:
      - {series: 'novacron_vm_health{vm="db", state="unknown"}', values: 1x40}
      - {series: 'novacron_vm_health{vm="web", state="healthy"}', values: 1x40}
    alert_rule_test: [{alertname: NovaCronHealthUnknown, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronHealthUnknown", alertstate="firing"})'
        eval_time: 31m
        exp_samples: [{value: 1}]
  - name: NovaCronAvailabilityBurnsFast
    interval: 1m
    input_series:
      - {series: 'novacron_cluster_vms{state="running"}', values: 10x19}
      - {series: 'novacron_vm_health{vm="db", state="unhealthy"}', values: _x10 1x9}
    alert_rule_test: [{alertname: NovaCronAvailabilityBurnsFast, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronAvailabilityBurnsFast", alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{value: 1}]
  - name: NovaCronAvailabilityBurnsSlowly
    interval: 1m
    input_series:
      - {series: 'novacron_cluster_vms{state="running"}', values: 500x79}
      - {series: 'novacron_vm_health{vm="db", state="starting"}', values: 1x79}
    alert_rule_test: [{alertname: NovaCronAvailabilityBurnsSlowly, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronAvailabilityBurnsSlowly", alertstate="firing"})'
        eval_time: 62m
        exp_samples: [{value: 1}]
  - name: NovaCronMigrationsFail
    interval: 1m
    input_series:
      - {series: 'novacron_workflows_total{workflow="migrateVm", result="failed"}', values: 5x4 7x4 7+1x9}
      - {series: 'novacron_workflows_total{workflow="migrateVm", result="completed"}', values: 0+1x19}
    alert_rule_test: [{alertname: NovaCronMigrationsFail, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronMigrationsFail", alertstate="firing"})'
        eval_time: 14m
        exp_samples: [{value: 1}]
  - name: NovaCronMigrationsPauseLong
    interval: 1m
    input_series:
      - {series: 'novacron_move_downtime_seconds_count', values: 5x4 7x4 7+1x9}
      - {series: 'novacron_move_downtime_seconds_bucket{le="0.1"}', values: 0x19}
    alert_rule_test: [{alertname: NovaCronMigrationsPauseLong, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronMigrationsPauseLong", alertstate="firing"})'
        eval_time: 14m
        exp_samples: [{value: 1}]
  - name: NovaCronRpoAtRisk
    interval: 1m
    input_series:
      - {series: 'novacron_replication_rpo_at_risk{vm="db"}', values: 0x9 1x9}
      - {series: 'novacron_replication_rpo_at_risk{vm="web"}', values: 1x19}
      - {series: 'novacron_replication_rpo_missed{vm="web"}', values: 1x19}
    alert_rule_test: [{alertname: NovaCronRpoAtRisk, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronRpoAtRisk", alertstate="firing"})'
        eval_time: 16m
        exp_samples: [{value: 1}]
  - name: NovaCronMigrationUnsettled
    interval: 1m
    input_series:
      - {series: 'novacron_vm_unsettled{vm="db"}', values: 1x19}
    alert_rule_test: [{alertname: NovaCronMigrationUnsettled, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronMigrationUnsettled", alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{value: 1}]
  - name: NovaCronWorkflowFailed
    interval: 1m
    input_series:
      - {series: 'novacron_workflows_total{workflow="migrateVm", result="failed"}', values: 0x9 1x9}
      - {series: 'novacron_workflows_total{workflow="rollOut", result="refused"}', values: 0+1x19}
    alert_rule_test: [{alertname: NovaCronWorkflowFailed, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronWorkflowFailed", alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{value: 1}]
  - name: NovaCronRpoMissed
    interval: 1m
    input_series:
      - {series: 'novacron_replication_rpo_missed{vm="db"}', values: 0x9 1x9}
    alert_rule_test: [{alertname: NovaCronRpoMissed, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronRpoMissed", alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{value: 1}]
  - name: NovaCronRecoveryAtRisk
    interval: 1m
    input_series:
      - {series: 'novacron_replication_recovery_at_risk{vm="db"}', values: 0x9 1x9}
    alert_rule_test: [{alertname: NovaCronRecoveryAtRisk, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronRecoveryAtRisk", alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{value: 1}]
  - name: NovaCronDrillFailed
    interval: 1m
    input_series:
      - {series: 'novacron_drill_timestamp_seconds{plan="shop", outcome="passed"}', values: 10x19}
      - {series: 'novacron_drill_timestamp_seconds{plan="shop", outcome="failed"}', values: 5x9 600x9}
    alert_rule_test: [{alertname: NovaCronDrillFailed, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronDrillFailed", alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{value: 1}]
  - name: NovaCronScheduleMissed
    interval: 1m
    input_series:
      - {series: 'novacron_schedule_missed_total{schedule="nightly"}', values: 0x9 1x9}
    alert_rule_test: [{alertname: NovaCronScheduleMissed, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronScheduleMissed", alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{value: 1}]
  - name: NovaCronHostCordoned
    interval: 1m
    input_series:
      - {series: 'novacron_host_cordoned{host="h1"}', values: 1x1450}
    alert_rule_test: [{alertname: NovaCronHostCordoned, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronHostCordoned", alertstate="firing"})'
        eval_time: 24h1m
        exp_samples: [{value: 1}]
  - name: NovaCronHostMemoryFull
    interval: 1m
    input_series:
      - {series: 'novacron_host_memory_assigned_bytes{host="h1"}', values: 50x9 99x19}
      - {series: 'novacron_host_memory_bytes{host="h1"}', values: 100x29}
    alert_rule_test: [{alertname: NovaCronHostMemoryFull, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronHostMemoryFull", alertstate="firing"})'
        eval_time: 26m
        exp_samples: [{value: 1}]
  - name: NovaCronNoLedgerLeader
    interval: 1m
    input_series:
      - {series: 'novacron_ledger_leader{instance="a"}', values: 1x9 0x9}
      - {series: 'novacron_ledger_leader{instance="b"}', values: 0x19}
    alert_rule_test: [{alertname: NovaCronNoLedgerLeader, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronNoLedgerLeader", alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{value: 1}]
  - name: NovaCronLedgerMemberSilent
    interval: 1m
    input_series:
      - {series: 'novacron_ledger_member_silent_seconds{member="b"}', values: 0x9 60x9}
    alert_rule_test: [{alertname: NovaCronLedgerMemberSilent, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronLedgerMemberSilent", alertstate="firing"})'
        eval_time: 13m
        exp_samples: [{value: 1}]
  - name: NovaCronVmsHeld
    interval: 1m
    input_series:
      - {series: 'novacron_ledger_held_vms', values: 0x9 3x9}
    alert_rule_test: [{alertname: NovaCronVmsHeld, eval_time: 11m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronVmsHeld", alertstate="firing"})'
        eval_time: 13m
        exp_samples: [{value: 1}]
  - name: NovaCronLedgerDiskFull
    interval: 1m
    input_series:
      - {series: 'novacron_ledger_disk_full_total', values: 0x9 1x9}
    alert_rule_test: [{alertname: NovaCronLedgerDiskFull, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronLedgerDiskFull", alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{value: 1}]
  - name: NovaCronNoControlWorker
    interval: 1m
    input_series:
      - {series: 'novacron_workflows_open{workflow="migrateVm"}', values: 0x9 stale}
    alert_rule_test: [{alertname: NovaCronNoControlWorker, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronNoControlWorker", alertstate="firing"})'
        eval_time: 13m
        exp_samples: [{value: 1}]
  - name: NovaCronTargetDown
    interval: 1m
    input_series:
      - {series: 'up{job="novacron"}', values: 1x9 0x9}
    alert_rule_test: [{alertname: NovaCronTargetDown, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronTargetDown", alertstate="firing"})'
        eval_time: 16m
        exp_samples: [{value: 1}]
  - name: NovaCronCertificateNotRenewed
    interval: 1m
    input_series:
      - {series: 'novacron_certificate_renewal_overdue', values: 0x9 1x19}
    alert_rule_test: [{alertname: NovaCronCertificateNotRenewed, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronCertificateNotRenewed", alertstate="firing"})'
        eval_time: 26m
        exp_samples: [{value: 1}]
  - name: NovaCronAuthorityExpiring
    interval: 1m
    input_series:
      - {series: 'novacron_authority_expiry_seconds{certificate="root"}', values: 90000000-60x39}
      - {series: 'novacron_authority_expiry_seconds{certificate="intermediate"}', values: 2593200-60x39}
    alert_rule_test: [{alertname: NovaCronAuthorityExpiring, eval_time: 20m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronAuthorityExpiring", alertstate="firing"})'
        eval_time: 38m
        exp_samples: [{value: 1}]
  - name: NovaCronBackupOld
    interval: 1m
    input_series:
      - {series: 'novacron_cluster_backup_age_seconds{name="h1"}', values: 600x9 90000x19}
      - {series: 'novacron_cluster_backup_age_seconds{name="h2"}', values: 900000x31}
    alert_rule_test: [{alertname: NovaCronBackupOld, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronBackupOld", alertstate="firing"})'
        eval_time: 26m
        exp_samples: [{value: 1}]
  - name: NovaCronBackupNotCopied
    interval: 1m
    input_series:
      - {series: 'novacron_cluster_backup_off_machine_age_seconds{name="h1"}', values: 600x9 90000x129}
      - {series: 'novacron_cluster_backup_off_machine_age_seconds{name="h2"}', values: 900000x136}
    alert_rule_test: [{alertname: NovaCronBackupNotCopied, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronBackupNotCopied", alertstate="firing"})'
        eval_time: 131m
        exp_samples: [{value: 1}]
  - name: NovaCronSiteSuspect
    interval: 1m
    input_series:
      - {series: 'novacron_site_trust{site="b"}', values: 1x9 0.4x9}
    alert_rule_test: [{alertname: NovaCronSiteSuspect, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronSiteSuspect", alertstate="firing"})'
        eval_time: 16m
        exp_samples: [{value: 1}]
  - name: NovaCronSiteByzantine
    interval: 1m
    input_series:
      - {series: 'novacron_site_liar{site="b"}', values: 0x9 1x9}
    alert_rule_test: [{alertname: NovaCronSiteByzantine, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronSiteByzantine", alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{value: 1}]
  - name: NovaCronDrift
    interval: 1m
    input_series:
      - {series: 'novacron_drift{kind="VM", object="db", field="memory", actor="ann", instance="h1"}', values: 1x39}
      - {series: 'novacron_drift{kind="VM", object="db", field="memory", actor="ann", instance="h2"}', values: 1x39}
    alert_rule_test: [{alertname: NovaCronDrift, eval_time: 29m}, {alertname: NovaCronDrift, eval_time: 50m}]
    promql_expr_test:
      - expr: 'count by (field, actor) (ALERTS{alertname="NovaCronDrift", alertstate="firing"})'
        eval_time: 31m
        exp_samples: [{labels: '{field="memory", actor="ann"}', value: 1}]
  - name: NovaCronDriftNotChecked
    interval: 1m
    input_series:
      - {series: novacron_drift_age_seconds, values: 0+60x199}
    alert_rule_test: [{alertname: NovaCronDriftNotChecked, eval_time: 3h}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronDriftNotChecked", alertstate="firing"})'
        eval_time: 3h10m
        exp_samples: [{value: 1}]
  - name: NovaCronBudgetExceeded
    interval: 1m
    input_series:
      - {series: 'novacron_project_cost{project="shop", instance="h1"}', values: 91+1x19 0x9}
      - {series: 'novacron_project_cost{project="shop", instance="h2"}', values: 91+1x19 0x9}
      - {series: 'novacron_project_budget{project="shop", instance="h1"}', values: 100x29}
      - {series: 'novacron_project_budget{project="shop", instance="h2"}', values: 100x29}
      - {series: 'novacron_project_cost{project="unlimited", instance="h1"}', values: 900x29}
    alert_rule_test:
      - {alertname: NovaCronBudgetExceeded, eval_time: 9m}
      - {alertname: NovaCronBudgetExceeded, eval_time: 21m}
    promql_expr_test:
      - expr: 'count by (project) (ALERTS{alertname="NovaCronBudgetExceeded", alertstate="firing"})'
        eval_time: 16m
        exp_samples: [{labels: '{project="shop"}', value: 1}]
  - name: NovaCronBudgetAtRisk
    interval: 5m
    input_series:
      - {series: 'novacron_project_budget{project="shop"}', values: 100x300}
      - {series: 'novacron_project_cost{project="shop"}', values: 20x300}
      - {series: 'novacron_project_projected_cost{project="shop"}', values: 150x300}
      - {series: 'novacron_project_budget{project="nightly"}', values: 100x300}
      - {series: 'novacron_project_cost{project="nightly"}', values: 20x300}
      - {series: 'novacron_project_projected_cost{project="nightly"}', values: 150x120 50x120 150x58}
      - {series: 'novacron_project_budget{project="over"}', values: 100x300}
      - {series: 'novacron_project_cost{project="over"}', values: 120x300}
      - {series: 'novacron_project_projected_cost{project="over"}', values: 150x300}
    alert_rule_test: [{alertname: NovaCronBudgetAtRisk, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count by (project) (ALERTS{alertname="NovaCronBudgetAtRisk", alertstate="firing"})'
        eval_time: 24h5m
        exp_samples: [{labels: '{project="shop"}', value: 1}]
  - name: NovaCronUsageNotSampled
    interval: 1m
    input_series:
      - {series: novacron_usage_sample_age_seconds, values: 30+60x19}
    alert_rule_test: [{alertname: NovaCronUsageNotSampled, eval_time: 9m}]
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="NovaCronUsageNotSampled", alertstate="firing"})'
        eval_time: 16m
        exp_samples: [{value: 1}]
  - name: service levels
    interval: 1m
    input_series:
      - {series: 'novacron_workflows_total{workflow="migrateVm", result="completed"}', values: 0 3x9}
      - {series: 'novacron_workflows_total{workflow="migrateVm", result="failed"}', values: 0 1x9}
      - {series: 'novacron_workflows_total{workflow="migrateVm", result="refused"}', values: 0 9x9}
      - {series: 'novacron_replication_rpo_missed{vm="db", name="h1"}', values: 0x4 stale}
      - {series: 'novacron_replication_rpo_missed{vm="db", name="h2"}', values: _x5 1x4}
    promql_expr_test:
      - expr: round(100 * novacron:migration_success:ratio14d)
        eval_time: 9m
        exp_samples: [{value: 75}]
      - expr: round(100 * novacron:rpo_met:ratio14d)
        eval_time: 9m
        exp_samples: [{labels: '{vm="db"}', value: 50}]
  - name: availability counts failing guests, and its alert ends soon after the outage
    interval: 1m
    input_series:
      - {series: 'novacron_cluster_vms{state="running"}', values: 4x120}
      - {series: 'novacron_cluster_vms{state="host-silent"}', values: 2x120}
      - {series: novacron_edge_vms_offline, values: 2x120}
      - {series: 'novacron_vm_health{vm="db", state="unhealthy"}', values: _x60 1x4 stale}
      - {series: 'novacron_vm_health{vm="web", state="unknown"}', values: 1x120}
    promql_expr_test:
      - expr: round(100 * novacron:vm_availability:ratio)
        eval_time: 62m
        exp_samples: [{value: 75}]
      - expr: round(100 * novacron:vm_availability:ratio)
        eval_time: 70m
        exp_samples: [{value: 100}]
    alert_rule_test: [{alertname: NovaCronAvailabilityBurnsFast, eval_time: 100m}]
