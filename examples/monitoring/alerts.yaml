# Alarms for Prometheus: rule_files in prometheus.yml. What to do for each is in the
# section of docs/operations.md that it names.
groups:
  - name: aedile
    rules:
      - alert: AedileNoNode
        expr: absent(aedile_build_info)
        for: 5m
        labels:
          severity: page
        annotations:
          summary: No node of Aedile answers
          runbook: docs/operations.md#aedilenonode
      - alert: AedileNodeGone
        # While none answers, the alarm above says so.
        expr: up{job="aedile"} == 0 unless on () absent(aedile_build_info)
        for: 5m
        labels:
          severity: warn
        annotations:
          summary: "{{ $labels.instance }} does not answer, other nodes do"
          runbook: docs/operations.md#aedilenodegone
      - alert: AedileNobodyLeads
        expr: min(aedile_lease_leaderless_seconds) > 60 unless max(aedile_lease_frozen) == 1
        labels:
          severity: page
        annotations:
          summary: No node has led for {{ $value | humanizeDuration }}; no maintenance is done
          runbook: docs/operations.md#aedilenobodyleads
      - alert: AedileTwoLead
        expr: sum(aedile_lease_held) > 1
        for: 10m
        labels:
          severity: page
        annotations:
          summary: "{{ $value }} nodes lead at once: they do not use the same database"
          runbook: docs/operations.md#aediletwolead
      - alert: AedileHeldDataLost
        expr: max(aedile_holds_lost) > 0
        labels:
          severity: page
        annotations:
          summary: Data under a hold has disappeared from the store
          runbook: docs/operations.md#aedilehelddatalost
      - alert: AedileFrozen
        expr: max(aedile_lease_frozen) == 1
        for: 1h
        labels:
          severity: warn
        annotations:
          summary: All maintenance has been frozen for more than an hour
          runbook: docs/operations.md#aedilefrozen
      - alert: AedileNamedLeaseUnheld
        expr: max by (lease) (aedile_named_lease_held) == 0 unless on () max(aedile_lease_frozen) == 1
        for: 5m
        labels:
          severity: warn
        annotations:
          summary: No node holds the lease {{ $labels.lease }}; the plugins that name it do not run
          runbook: docs/operations.md#aedilenamedleaseunheld
      - alert: AedileNotReady
        expr: min by (instance, check) (aedile_ready) == 0
        for: 2m
        labels:
          severity: warn
        annotations:
          summary: "{{ $labels.instance }} is not ready: {{ $labels.check }}"
          runbook: docs/operations.md#aedilenotready
      - alert: AedileLogStopped
        expr: aedile_log_state{state=~"poisoned|went-back|diverged"} == 1
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} reads the metadata log no further: {{ $labels.state }}"
          runbook: docs/operations.md#aedilelogstopped
      - alert: AedileRenewalsMissed
        expr: increase(aedile_lease_missed_renewals_total[10m]) > 5
        labels:
          severity: warn
        annotations:
          summary: "{{ $labels.instance }} keeps failing to renew its lease: the database is slow or away"
          runbook: docs/operations.md#aedilerenewalsmissed
      - alert: AedileLeaseChangesHands
        expr: changes(max(aedile_lease_epoch)[30m:30s]) > 6
        labels:
          severity: warn
        annotations:
          summary: The lease changed hands {{ $value }} times or more in half an hour
          runbook: docs/operations.md#aedileleasechangeshands
      - alert: AedilePluginQuarantined
        expr: max by (plugin) (aedile_plugin_quarantined) == 1
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.plugin }} failed too often in a row and rests"
          runbook: docs/operations.md#aedilepluginquarantined
      - alert: AedilePluginRefused
        # For a while: of a deployment by copying files, half a file is refused first.
        expr: max(aedile_plugins_refused) > 0
        for: 10m
        labels:
          severity: warn
        annotations:
          summary: "{{ $value }} plugin files or revisions do not run on a node"
          runbook: docs/operations.md#aedilepluginrefused
      - alert: AedilePluginFails
        expr: >
          sum by (plugin) (increase(aedile_plugin_ticks_total{outcome=~"trap|limit|reject|host-error"}[15m])) > 3
        labels:
          severity: warn
        annotations:
          summary: "{{ $labels.plugin }} fails again and again"
          runbook: docs/operations.md#aedilepluginfails
      - alert: AedileDeletesStuck
        # Whoever leads, a PicoMQ node too. While nobody does, that is what to mend.
        expr: >
          max(aedile_destroyed_oldest_seconds) > 3600
          unless max(aedile_lease_frozen) == 1
          unless min(aedile_lease_leaderless_seconds) > 60
        for: 10m
        labels:
          severity: warn
        annotations:
          summary: A destroyed object has waited for {{ $value | humanizeDuration }} to be deleted
          runbook: docs/operations.md#aediledeletesstuck
      - alert: AedileReservationsStuck
        expr: max(aedile_reservation_overdue_seconds) > 900
        for: 5m
        labels:
          severity: warn
        annotations:
          summary: A lapsed reservation has not expired for {{ $value | humanizeDuration }}
          runbook: docs/operations.md#aedilereservationsstuck
      - alert: AedileObjectsParked
        expr: max(aedile_parked_objects) > 0
        for: 10m
        labels:
          severity: warn
        annotations:
          summary: "{{ $value }} objects wait for an operator"
          runbook: docs/operations.md#aedileobjectsparked
      - alert: AedileConflicts
        expr: max(aedile_conflict_objects) > 0
        for: 10m
        labels:
          severity: warn
        annotations:
          summary: "{{ $value }} marks contradict the catalog"
          runbook: docs/operations.md#aedileconflicts
      - alert: AedileClockOff
        expr: abs(aedile_database_clock_offset_seconds) > 5
        for: 10m
        labels:
          severity: warn
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanizeDuration }} off the database's clock"
          runbook: docs/operations.md#aedileclockoff
      - alert: AedileClockJumped
        expr: aedile_database_clock_jumped == 1
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} saw the database clock jump; age-based decisions are paused"
          runbook: docs/operations.md#aedileclockjumped
      - alert: AedileOrphanBreaker
        expr: max(aedile_orphan_breaker_tripped) == 1
        labels:
          severity: warn
        annotations:
          summary: The orphan sweep found too many orphans and deletes none
          runbook: docs/operations.md#aedileorphanbreaker
      - alert: AedileTokenGuessed
        expr: increase(aedile_admin_refused_total{reason="token"}[10m]) > 20
        labels:
          severity: warn
        annotations:
          summary: "Somebody asks {{ $labels.instance }} with a wrong token"
          runbook: docs/operations.md#aediletokenguessed
