# Alerts for Prometheus. broker/docs/reference/metrics.md explains each metric.
#
# Each alert says what is wrong and what to do. `critical`: events are refused or may be lost; act now. `warning`: act today.
groups:
  - name: millrace
    rules:
      - alert: MillraceNodeDown
        expr: up{job="millrace"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "The cluster goes on while a majority runs. Start the node again, or replace it: millrace cluster replace."

      - alert: MillraceNoLeader
        expr: sum by (job, group) (millrace_group_is_leader) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "group {{ $labels.group }} has no leader"
          description: "Its topics and queues take nothing. Start the missing nodes; `millrace cluster status` names them."

      - alert: MillraceDiskLow
        expr: millrace_disk_free_ratio < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free"
          description: "Publishes are refused once the disk is full. `millrace top` shows which queues grow."

      - alert: MillraceDiskFull
        expr: millrace_log_full == 1
        labels: {severity: critical}
        annotations:
          summary: "the disk of {{ $labels.instance }} is full"
          description: "Publishes are refused with 507. Consume, purge queues, keep less in topics, or give the node more room."

      - alert: MillraceStorageFault
        expr: increase(millrace_http_problems_total{code="storage_fault"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "the disk of {{ $labels.instance }} fails"
          description: "Its log has the reason, and `millrace doctor` the remedy."

      - alert: MillraceNoQuorum
        expr: rate(millrace_http_problems_total{code="no_quorum"}[5m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches no majority of a group's replicas"
          description: "Look at the network between the nodes, and at `millrace cluster status`."

      - alert: MillraceBug
        expr: increase(millrace_http_problems_total{code="internal"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "requests meet a bug of {{ $labels.instance }}"
          description: "Report it with what the log of the node says."

      - alert: MillraceOverloaded
        expr: rate(millrace_http_problems_total{code="overloaded"}[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has more work than it can do"
          description: "Publish in batches, or give the nodes more cores and the cluster more groups."

      - alert: MillraceQueueFull
        expr: rate(millrace_http_problems_total{code="queue_full"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "a queue is full, and events for it are refused"
          description: "`millrace doctor` names it. Consume, or raise its max_entries."

      - alert: MillraceParkedFull
        expr: rate(millrace_http_problems_total{code="parked_full"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "the parked list of a subscription is full"
          description: "Mend the plugin, and retry the parked events."

      - alert: MillraceEventsParked
        expr: rate(millrace_events_parked_total[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "events are parked"
          description: "A plugin fails on them, or a subscription is paused. They wait until they are retried."

      - alert: MillracePluginFails
        # A series starts with its first failures, so these have no rate.
        expr: >-
          rate(millrace_plugin_failures_total[5m]) > 0
          or (
            millrace_plugin_failures_total unless millrace_plugin_failures_total offset 5m
          ) and on (job, instance) up offset 5m == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "plugin {{ $labels.plugin }} fails: {{ $labels.code }}"
          description: "`millrace plugin logs` shows what it said; `millrace error {{ $labels.code }}` explains the code."

      - alert: MillracePushFails
        expr: millrace_push_queues_failing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} queues cannot push to their endpoints"
          description: "The log of {{ $labels.instance }} names them. The messages wait."

      - alert: MillraceScheduleGivesUp
        expr: increase(millrace_schedule_events_given_up_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "a schedule cannot publish"
          description: "The log of {{ $labels.instance }} names it."

      - alert: MillraceAlarmUnheard
        expr: increase(millrace_alarm_notifications_total{outcome="given_up"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "a notifier was not told of an alarm"
          description: "`millrace alarm log` says why."

      - alert: MillraceMemberBehind
        expr: millrace_group_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.member }} does not keep up with group {{ $labels.group }}"
          description: "The cluster may not survive the loss of another node. Look at the disk and the load of that node."

      - alert: MillraceOutboxStuck
        expr: millrace_outbox_deliveries > 100000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "deliveries from group {{ $labels.group }} to group {{ $labels.to }} are stuck"
          description: "Does the other group have a leader, and its nodes room on their disks?"

      - alert: MillraceLeadersChange
        expr: changes(millrace_group_term[10m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "the leader of group {{ $labels.group }} changes often"
          description: "Look at the network between the nodes, and at their disks."

      - alert: MillraceDiskSlow
        expr: rate(millrace_log_sync_duration_seconds_sum[5m]) / rate(millrace_log_sync_duration_seconds_count[5m]) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a sync"
          description: "Each publish waits that long. Does something else use the disk?"

      - alert: MillraceTablesStall
        expr: rate(millrace_tables_stalls_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} does not keep up with the tables"
          description: "Publishes wait for the disk. Give the node a faster one, or less to do."

      - alert: MillraceCertificateExpires
        expr: millrace_certificate_expires_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "a certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          description: "Replace the one for {{ $labels.certificate }}: broker/docs/operate/certificates.md says how."

      - alert: MillraceIdentityProviderSilent
        expr: time() - millrace_identity_provider_keys_timestamp_seconds > 4 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the identity provider {{ $labels.provider }}"
          description: "Its tokens are good for a day after the last contact."
