# Prometheus alerting rules. Use one job per cluster, with every member as a target.
groups:
  - name: anneal
    rules:
      - alert: AnnealNoLeader
        # Unreachable members count as having no leader, so the alert also fires if all are down.
        expr: max by (job) (anneal_has_leader or 0 * (up and on (job, instance) last_over_time(anneal_member_id[1d]))) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: "Updates and drift repair have stopped. A majority of members is down or partitioned. Start the missing members and check their logs."

      - alert: AnnealMemberMissing
        expr: up == 0 and on (job, instance) last_over_time(anneal_member_id[1d])
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Member {{ $labels.instance }} of {{ $labels.job }} is unreachable"
          description: "Restart the member with the same data directory. If the member is permanently lost, start a new member with --join, then run `anneal cluster replace OLD`."

      - alert: AnnealAlarm
        # Held actions have their own alert.
        expr: max by (job, instance, alarm) (anneal_alarms{alarm!="approval_required"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has raised the alarm {{ $labels.alarm }}"
          description: "Run `anneal cluster alarms` for the cause and the suggested fix."

      - alert: AnnealWorkWaits
        expr: max by (job) (anneal_queue_age_seconds) > 300
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Ready actions in {{ $labels.job }} have been queued for {{ $value | humanizeDuration }}"
          description: "The engines are at capacity, or the required host has no engine. Run `anneal stack explain STACK` for details."

      - alert: AnnealStackFailed
        expr: max by (job) (anneal_stacks{status="failed"}) > 0
        for: 15m
        labels: { severity: info }
        annotations:
          summary: "{{ $value }} stacks of {{ $labels.job }} have failed"
          description: "Run `anneal stack list` to find the failed stacks, and `anneal stack explain STACK` for the cause."

      - alert: AnnealApprovalRequired
        expr: max by (job) (anneal_actions_held) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} actions in {{ $labels.job }} are held for approval"
          description: "Anneal stopped before destroying or recreating objects. Run `anneal stack list` to find the stacks, and `anneal stack approve STACK` to review the actions."

      - alert: AnnealDriftChecksFail
        expr: max by (job) (anneal_stacks_unverified) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Drift checks are failing for {{ $value }} stacks of {{ $labels.job }}"
          description: "Changes to their objects go unnoticed. Find the stacks with `anneal stack list`, and run `anneal stack check NAME` for the errors. An expired credential is a common cause."

      - alert: AnnealObjectsMissing
        expr: max by (job) (anneal_resources_missing) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} objects of {{ $labels.job }} are gone and are not being recreated"
          description: "Run `anneal stack list` to find the stacks, and `anneal stack explain STACK` for the resources."

      - alert: AnnealDrift
        expr: max by (job) (anneal_resources_drifted) > 0
        for: 15m
        labels: { severity: info }
        annotations:
          summary: "{{ $value }} resources of {{ $labels.job }} have drifted and are not being repaired"
          description: "Run `anneal stack list` to find the stacks, and `anneal stack check --report-only STACK` for the differences."

      - alert: AnnealMemberBehind
        expr: min_over_time(anneal_apply_lag_entries[5m]) > 1000
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has been {{ $value }} log entries behind for 5 minutes"
          description: "Check the member's CPU and disk usage."

      - alert: AnnealLogSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(anneal_log_flush_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} takes {{ $value | humanizeDuration }} to write its log"
          description: "The disk is too slow or is shared with another writer. Latency above 1 s causes leader elections and lost leases."

      - alert: AnnealLeasesLost
        expr: increase(anneal_leases_lost_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The engine of {{ $labels.instance }} has lost its lease"
          description: "The engine's actions were stopped, and their resources will be probed. The member was partitioned or overloaded, or its disk was too slow."
