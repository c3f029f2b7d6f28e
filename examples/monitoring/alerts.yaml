# Prometheus alerting rules; load them with rule_files in prometheus.yml.
# Each alert's runbook annotation links to the steps for resolving it.
groups:
  - name: aedile
    rules:
      - alert: AedileNoNode
        expr: absent(aedile_build_info)
        for: 5m
        labels:
          severity: page
        annotations:
          summary: No Aedile node is reachable
          runbook: docs/operate/runbook.md#aedilenonode
      - alert: AedileNodeGone
        # AedileNoNode covers the case where all nodes are down.
        expr: up{job="aedile"} == 0 unless on () absent(aedile_build_info)
        for: 5m
        labels:
          severity: warn
        annotations:
          summary: "{{ $labels.instance }} is unreachable; other nodes are up"
          runbook: docs/operate/runbook.md#aedilenodegone
      - alert: AedileNobodyLeads
        expr: min(aedile_lease_leaderless_seconds) > 60 unless max(aedile_lease_frozen) == 1
        labels:
          severity: page
        annotations:
          summary: No leader for {{ $value | humanizeDuration }}; maintenance has stopped
          runbook: docs/operate/runbook.md#aedilenobodyleads
      - alert: AedileTwoLead
        expr: sum(aedile_lease_held) > 1
        for: 10m
        labels:
          severity: page
        annotations:
          summary: "{{ $value }} nodes each hold the lease; they are using different databases"
          runbook: docs/operate/runbook.md#aediletwolead
      - alert: AedileHeldDataLost
        expr: max(aedile_holds_lost) > 0
        labels:
          severity: page
        annotations:
          summary: Data under a hold has disappeared from the store
          runbook: docs/operate/runbook.md#aedilehelddatalost
      - alert: AedileFrozen
        expr: max(aedile_lease_frozen) == 1
        for: 1h
        labels:
          severity: warn
        annotations:
          summary: All maintenance has been frozen for more than an hour
          runbook: docs/operate/runbook.md#aedilefrozen
      - alert: AedileNamedLeaseUnheld
        expr: max by (lease) (aedile_named_lease_held) == 0 unless on () max(aedile_lease_frozen) == 1
        for: 5m
        labels:
          severity: warn
        annotations:
          summary: No node holds the lease {{ $labels.lease }}; its plugins are not running
          runbook: docs/operate/runbook.md#aedilenamedleaseunheld
      - alert: AedileNotReady
        expr: min by (instance, check) (aedile_ready) == 0
        for: 2m
        labels:
          severity: warn
        annotations:
          summary: "{{ $labels.instance }} is not ready: the {{ $labels.check }} check is failing"
          runbook: docs/operate/runbook.md#aedilenotready
      - alert: AedileLogStopped
        expr: aedile_log_state{state=~"poisoned|went-back|diverged"} == 1
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} has stopped reading the metadata log: {{ $labels.state }}"
          runbook: docs/operate/runbook.md#aedilelogstopped
      - alert: AedileRenewalsMissed
        expr: increase(aedile_lease_missed_renewals_total[10m]) > 5
        labels:
          severity: warn
        annotations:
          summary: "{{ $labels.instance }} keeps failing to renew its lease: the database is slow or unreachable"
          runbook: docs/operate/runbook.md#aedilerenewalsmissed
      - alert: AedileLeaseChangesHands
        expr: changes(max(aedile_lease_epoch)[30m:30s]) > 6
        labels:
          severity: warn
        annotations:
          summary: The lease holder changed at least {{ $value }} times in 30 minutes
          runbook: docs/operate/runbook.md#aedileleasechangeshands
      - alert: AedileJobFailing
        # The nodes measure the five minutes, so a restart or a new leader does not reset them.
        # A node that cannot follow the database has an outdated view, and its own alert.
        expr: >
          max by (plugin) (
            (aedile_job_failing_seconds >= 300 or aedile_job_failed_permanently > 0)
            unless on (instance) aedile_ready{check=~"database|log"} == 0)
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.plugin }} is failing"
          runbook: docs/operate/runbook.md#aedilejobfailing
      - alert: AedileJobLate
        # A freeze has its own alert, and the default plugins rest while a PicoMQ node leads.
        expr: >
          max by (plugin) (aedile_job_health{state="late"} > 0
            unless on (instance) aedile_ready{check=~"database|log"} == 0)
          unless on () max(aedile_lease_frozen) == 1
          unless on (plugin) (aedile_job_health{plugin=~"backup|cleaner|expiry|parts"}
            and on () max(aedile_lease_native_holder) == 1)
        for: 1m
        labels:
          severity: warn
        annotations:
          summary: "A due run of {{ $labels.plugin }} has not started"
          runbook: docs/operate/runbook.md#aedilejoblate
      - alert: AedilePluginQuarantined
        expr: max by (plugin) (aedile_plugin_quarantined) == 1
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.plugin }} is quarantined after too many consecutive failures"
          runbook: docs/operate/runbook.md#aedilepluginquarantined
      - alert: AedilePluginRefused
        # The delay ignores a plugin file that is rejected while it is still being copied.
        expr: max(aedile_plugins_refused) > 0
        for: 10m
        labels:
          severity: warn
        annotations:
          summary: "A node cannot run {{ $value }} plugin files or revisions"
          runbook: docs/operate/runbook.md#aedilepluginrefused
      - alert: AedilePluginFails
        expr: >
          sum by (plugin) (increase(aedile_plugin_ticks_total{outcome=~"trap|limit|reject|host-error"}[15m])) > 3
        labels:
          severity: warn
        annotations:
          summary: "{{ $labels.plugin }} is failing repeatedly"
          runbook: docs/operate/runbook.md#aedilepluginfails
      - alert: AedileDeletesStuck
        # Also fires when a PicoMQ node leads. AedileNobodyLeads covers a missing leader.
        expr: >
          max(aedile_destroyed_oldest_seconds) > 3600
          unless max(aedile_lease_frozen) == 1
          unless min(aedile_lease_leaderless_seconds) > 60
        for: 10m
        labels:
          severity: warn
        annotations:
          summary: A destroyed object has waited for {{ $value | humanizeDuration }} to be deleted
          runbook: docs/operate/runbook.md#aediledeletesstuck
      - alert: AedileReservationsStuck
        expr: max(aedile_reservation_overdue_seconds) > 900
        for: 5m
        labels:
          severity: warn
        annotations:
          summary: A reservation is {{ $value | humanizeDuration }} past its deadline and has not been expired
          runbook: docs/operate/runbook.md#aedilereservationsstuck
      - alert: AedileObjectsParked
        expr: max(aedile_parked_objects) > 0
        for: 10m
        labels:
          severity: warn
        annotations:
          summary: "{{ $value }} objects could not be deleted and need operator action"
          runbook: docs/operate/runbook.md#aedileobjectsparked
      - alert: AedileConflicts
        expr: max(aedile_conflict_objects) > 0
        for: 10m
        labels:
          severity: warn
        annotations:
          summary: "{{ $value }} deletion marks conflict with the catalog"
          runbook: docs/operate/runbook.md#aedileconflicts
      - alert: AedileClockOff
        expr: abs(aedile_database_clock_offset_seconds) > 5
        for: 10m
        labels:
          severity: warn
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the database clock by {{ $value | humanizeDuration }}"
          runbook: docs/operate/runbook.md#aedileclockoff
      - alert: AedileClockJumped
        expr: aedile_database_clock_jumped == 1
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} saw the database clock jump; backups and nearly all jobs are paused"
          runbook: docs/operate/runbook.md#aedileclockjumped
      - alert: AedileOrphanBreaker
        expr: max(aedile_orphan_breaker_tripped) == 1
        labels:
          severity: warn
        annotations:
          summary: Orphan deletion is suspended because the sweep found too many orphans
          runbook: docs/operate/runbook.md#aedileorphanbreaker
      - alert: AedileBackupStale
        expr: max(aedile_backup_age_seconds) > 300 or max(aedile_backup_failing) == 1
        for: 5m
        labels:
          severity: warn
        annotations:
          summary: The metadata is not being backed up
          runbook: docs/operate/runbook.md#aedilebackupstale
      - alert: AedileDatabaseForked
        expr: max(aedile_backup_diverged) == 1
        labels:
          severity: page
        annotations:
          summary: The database does not continue its backups; PicoMQ may be overwriting records, and a standalone cluster runs no job
          runbook: docs/operate/runbook.md#aediledatabaseforked
      - alert: AedilePartsBlocked
        expr: max(aedile_parts_blocked) == 1
        for: 15m
        labels:
          severity: warn
        annotations:
          summary: Leaked parts are due but cannot be deleted
          runbook: docs/operate/runbook.md#aedilepartsblocked
      - alert: AedileUncommittedRecords
        expr: max(aedile_uncommitted_objects) > 0
        labels:
          severity: page
        annotations:
          summary: The store has records that are missing from PicoMQ's catalog
          runbook: docs/operate/runbook.md#aedileuncommittedrecords
      - alert: AedileTokenGuessed
        expr: increase(aedile_admin_refused_total{reason="token"}[10m]) > 20
        labels:
          severity: warn
        annotations:
          summary: "{{ $labels.instance }} is receiving requests with an invalid token"
          runbook: docs/operate/runbook.md#aediletokenguessed
