# promtool test rules alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 15s

tests:
  - name: nothing fires while all is well
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="one"}', values: 1x20}
      - {series: 'up{job="other", instance="three"}', values: 0x20}
      - {series: 'millrace_group_is_leader{job="millrace", instance="one", group="0"}', values: 1x9 0x10}
      - {series: 'millrace_group_is_leader{job="millrace", instance="two", group="0"}', values: 0x9 1x10}
      - {series: 'millrace_group_term{instance="one", group="0"}', values: 1x9 2x10}
      - {series: 'millrace_disk_free_ratio{instance="one"}', values: 0.1x5 0.2x14}
      - {series: 'millrace_log_full{instance="one"}', values: 0x20}
      - {series: 'millrace_http_problems_total{code="storage_fault"}', values: 0x20}
      - {series: 'millrace_http_problems_total{code="internal"}', values: 7x20}
      - {series: 'millrace_http_problems_total{code="no_quorum"}', values: 5x20}
      - {series: 'millrace_http_problems_total{code="overloaded"}', values: 0 0 9x18}
      - {series: 'millrace_http_problems_total{code="queue_not_found"}', values: 0+9x20}
      - {series: millrace_events_parked_total, values: 3x20}
      - {series: millrace_push_queues_failing, values: 0 1 1 0x17}
      - {series: millrace_schedule_events_given_up_total, values: 0x20}
      - {series: 'millrace_alarm_notifications_total{outcome="given_up"}', values: 0x20}
      - {series: 'millrace_group_lag_entries{group="1", member="2"}', values: 20000 20000 0x18}
      - {series: 'millrace_outbox_deliveries{group="1", to="2"}', values: 99x20}
      - {series: 'millrace_log_sync_duration_seconds_sum{instance="one"}', values: 0+0.2x20}
      - {series: 'millrace_log_sync_duration_seconds_count{instance="one"}', values: 0+100x20}
      - {series: millrace_tables_stalls_total, values: 0x20}
      # A year after 1970, where the time of tests begins.
      - {series: 'millrace_certificate_expires_timestamp_seconds{certificate="clients"}', values: 31536000x20}
      - {series: 'millrace_identity_provider_keys_timestamp_seconds{provider="corp"}', values: 0+60x20}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m, exp_samples: []}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}

  - name: each fault fires its alert
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="one"}', values: 0x20}
      - {series: 'millrace_group_is_leader{instance="one", group="0"}', values: 0x20}
      - {series: 'millrace_group_is_leader{instance="two", group="0"}', values: 0x20}
      - {series: 'millrace_group_term{group="0"}', values: 1+1x20}
      - {series: millrace_disk_free_ratio, values: 0.1x20}
      - {series: millrace_log_full, values: 1x20}
      - {series: 'millrace_http_problems_total{code="storage_fault"}', values: 0x18 1 1}
      - {series: 'millrace_http_problems_total{code="internal"}', values: 0x18 1 1}
      - {series: 'millrace_http_problems_total{code="no_quorum"}', values: 0+1x20}
      - {series: 'millrace_http_problems_total{code="overloaded"}', values: 0+1x20}
      - {series: 'millrace_http_problems_total{code="queue_full"}', values: 0+1x20}
      - {series: 'millrace_http_problems_total{code="parked_full"}', values: 0+1x20}
      - {series: millrace_events_parked_total, values: 0+1x20}
      - {series: 'millrace_plugin_failures_total{plugin="router@1.2.0", code="trap"}', values: 0+1x20}
      - {series: millrace_push_queues_failing, values: 2x20}
      - {series: millrace_schedule_events_given_up_total, values: 0x18 1 1}
      - {series: 'millrace_alarm_notifications_total{outcome="given_up"}', values: 0x18 1 1}
      - {series: 'millrace_group_lag_entries{group="1", member="2"}', values: 20000x20}
      - {series: 'millrace_outbox_deliveries{group="1", to="2"}', values: 200000x20}
      - {series: millrace_log_sync_duration_seconds_sum, values: 0+6x20}
      - {series: millrace_log_sync_duration_seconds_count, values: 0+100x20}
      - {series: millrace_tables_stalls_total, values: 0+1x20}
      - {series: 'millrace_certificate_expires_timestamp_seconds{certificate="clients"}', values: 86400x20}
      - {series: 'millrace_identity_provider_keys_timestamp_seconds{provider="corp"}', values: -20000x20}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="MillraceAlarmUnheard"}', value: 1}
          - {labels: '{alertname="MillraceBug"}', value: 1}
          - {labels: '{alertname="MillraceCertificateExpires"}', value: 1}
          - {labels: '{alertname="MillraceDiskFull"}', value: 1}
          - {labels: '{alertname="MillraceDiskLow"}', value: 1}
          - {labels: '{alertname="MillraceDiskSlow"}', value: 1}
          - {labels: '{alertname="MillraceEventsParked"}', value: 1}
          - {labels: '{alertname="MillraceIdentityProviderSilent"}', value: 1}
          - {labels: '{alertname="MillraceLeadersChange"}', value: 1}
          - {labels: '{alertname="MillraceMemberBehind"}', value: 1}
          - {labels: '{alertname="MillraceNoLeader"}', value: 1}
          - {labels: '{alertname="MillraceNoQuorum"}', value: 1}
          - {labels: '{alertname="MillraceNodeDown"}', value: 1}
          - {labels: '{alertname="MillraceOutboxStuck"}', value: 1}
          - {labels: '{alertname="MillraceOverloaded"}', value: 1}
          - {labels: '{alertname="MillraceParkedFull"}', value: 1}
          - {labels: '{alertname="MillracePluginFails"}', value: 1}
          - {labels: '{alertname="MillracePushFails"}', value: 1}
          - {labels: '{alertname="MillraceQueueFull"}', value: 1}
          - {labels: '{alertname="MillraceScheduleGivesUp"}', value: 1}
          - {labels: '{alertname="MillraceStorageFault"}', value: 1}
          - {labels: '{alertname="MillraceTablesStall"}', value: 1}
    alert_rule_test:
      - alertname: MillraceDiskSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "the disk of  takes 60ms for a sync"
              description: "Each publish waits that long. Does something else use the disk?"

  - name: the first burst of a plugin's failures
    interval: 1m
    input_series:
      - {series: 'up{instance="a"}', values: 1x20}
      - {series: 'millrace_plugin_failures_total{instance="a"}', values: _x10 3x10}
    promql_expr_test:
      - expr: count(ALERTS{alertname="MillracePluginFails", alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: count(ALERTS{alertname="MillracePluginFails"})
        eval_time: 19m
        exp_samples: []
