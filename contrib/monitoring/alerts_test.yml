# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 10s
tests:
  - name: a short burst, a draining member and a single-member farm raise no alert
    interval: 10s
    input_series:
      - { series: 'backhand_verdict_level', values: 0+0x100 }
      - { series: 'backhand_farm_requests_per_second', values: 100+0x100 }
      - { series: 'backhand_farm_errors_per_second', values: 0+0x90 50 0+0x9 }
      - { series: 'backhand_member_out_timestamp_seconds{condition="aside"}', values: 0+0x100 }
      - { series: 'backhand_farm_members', values: 1+0x100 }
      - { series: 'backhand_farm_members_spare', values: 0+0x100 }
      - { series: 'backhand_finding{kind="map"}', values: 1+0x100 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples: []

  - name: a hang raises an alert without any errors
    interval: 10s
    input_series:
      - { series: 'backhand_verdict_level', values: 2+0x100 }
      - { series: 'backhand_farm_requests_per_second', values: 10+0x100 }
      - { series: 'backhand_farm_errors_per_second', values: 0+0x100 }
      - { series: 'backhand_farm_abandoned_per_second', values: 9+0x100 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="BackhandRequestsHang"}', value: 1 }

  - name: failed handshakes raise one alert
    interval: 10s
    input_series:
      - { series: 'backhand_verdict_level', values: 2+0x100 }
      - { series: 'backhand_finding{kind="handshake"}', values: 1+0x100 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="BackhandHandshakesFail"}', value: 1 }

  - name: errors reported by two agents raise one alert
    interval: 10s
    input_series:
      - { series: 'backhand_verdict_level', values: 2+0x100 }
      - { series: 'backhand_farm_requests_per_second{instance="a"}', values: 100+0x100 }
      - { series: 'backhand_farm_errors_per_second{instance="a"}', values: 2+0x100 }
      - { series: 'backhand_farm_requests_per_second{instance="b"}', values: 100+0x100 }
      - { series: 'backhand_farm_errors_per_second{instance="b"}', values: 2+0x100 }
      - { series: 'backhand_member_failing', values: 1+0x100 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="BackhandUsersGetErrors"}', value: 1 }
          - { labels: '{alertname="BackhandMemberFailing"}', value: 1 }

  - name: all members of a farm are unavailable
    interval: 10s
    input_series:
      - { series: 'backhand_verdict_level', values: 2+0x100 }
      - { series: 'backhand_farm_members', values: 2+0x100 }
      - { series: 'backhand_farm_members_serving', values: 0+0x100 }
      - { series: 'backhand_farm_members_spare', values: 0+0x100 }
      - { series: 'backhand_member_out_timestamp_seconds{condition="lost"}', values: 0+0x100 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="BackhandNobodyServes"}', value: 1 }
          - { labels: '{alertname="BackhandNoSpareMember"}', value: 1 }
          - { labels: '{alertname="BackhandMemberLost"}', value: 1 }

  - name: the only agent and an unrelated target go down
    interval: 10s
    input_series:
      - { series: 'backhand_ready{instance="a"}', values: 1 stale }
      - { series: 'up{instance="a"}', values: 1 0+0x100 }
      - { series: 'up{instance="b"}', values: 1 0+0x100 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="BackhandNoNews"}', value: 1 }
          - { labels: '{alertname="BackhandAgentDown"}', value: 1 }

  - name: an old finding, an expiring certificate and forgotten maintenance
    interval: 10s
    input_series:
      - { series: 'backhand_verdict_level', values: 1+0x100 }
      - { series: 'backhand_finding{kind="reload"}', values: 1+0x100 }
      - { series: 'backhand_certificate_end_timestamp_seconds', values: 80000+0x100 }
      - { series: 'backhand_member_out_timestamp_seconds{condition="aside"}', values: -90000+0x100 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="BackhandFinding"}', value: 1 }
          - { labels: '{alertname="BackhandCertificateEnds"}', value: 1 }
          - { labels: '{alertname="BackhandMemberForgotten"}', value: 1 }

  - name: failures are noticed with long scrape intervals
    interval: 2m
    input_series:
      - { series: 'backhand_verdict_level', values: 2+0x10 }
      - { series: 'backhand_farm_requests_per_second', values: 100+0x10 }
      - { series: 'backhand_farm_errors_per_second', values: 2+0x10 }
      - { series: 'backhand_member_failing', values: 1+0x10 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m50s
        exp_samples:
          - { labels: '{alertname="BackhandUsersGetErrors"}', value: 1 }
          - { labels: '{alertname="BackhandMemberFailing"}', value: 1 }

  - name: with 1-minute scrapes, a failing member raises an alert and a short failure does not
    interval: 1m
    input_series:
      - { series: 'backhand_verdict_level', values: 1+0x10 }
      - { series: 'backhand_member_failing{member="broken"}', values: 1+0x10 }
      - { series: 'backhand_member_failing{member="brief"}', values: 1 1 stale }
    promql_expr_test:
      - expr: count by (member) (ALERTS{alertstate="firing"})
        eval_time: 5m40s
        exp_samples:
          - { labels: '{member="broken"}', value: 1 }

  - name: one cluster dies entirely, and another loses one agent
    interval: 1m
    input_series:
      - { series: 'backhand_verdict_level{job="dead", instance="a"}', values: 0 stale }
      - { series: 'backhand_verdict_level{job="dead", instance="b"}', values: 0 stale }
      - { series: 'backhand_verdict_level{job="live", instance="c"}', values: 0 stale }
      - { series: 'backhand_verdict_level{job="live", instance="d"}', values: 0+0x10 }
    promql_expr_test:
      - expr: count by (alertname, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="BackhandNoNews", job="dead", severity="critical"}', value: 1 }

  - name: a short-lived certificate is critical only when its renewal is overdue
    interval: 1m
    input_series:
      - { series: 'backhand_verdict_level', values: 0+0x10 }
      - { series: 'backhand_certificate_start_timestamp_seconds{names="24h, due"}', values: -57600+0x10 }
      - { series: 'backhand_certificate_end_timestamp_seconds{names="24h, due"}', values: 28800+0x10 }
      - { series: 'backhand_certificate_start_timestamp_seconds{names="24h, overdue"}', values: -75600+0x10 }
      - { series: 'backhand_certificate_end_timestamp_seconds{names="24h, overdue"}', values: 10800+0x10 }
      - { series: 'backhand_certificate_start_timestamp_seconds{names="90d, 2 left"}', values: -7603200+0x10 }
      - { series: 'backhand_certificate_end_timestamp_seconds{names="90d, 2 left"}', values: 172800+0x10 }
      - { series: 'backhand_certificate_start_timestamp_seconds{names="90d, last day"}', values: -7696000+0x10 }
      - { series: 'backhand_certificate_end_timestamp_seconds{names="90d, last day"}', values: 80000+0x10 }
      - { series: 'backhand_certificate_start_timestamp_seconds{names="expired"}', values: -90000+0x10 }
      - { series: 'backhand_certificate_end_timestamp_seconds{names="expired"}', values: -3600+0x10 }
    promql_expr_test:
      - expr: count by (names) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{names="24h, overdue"}', value: 1 }
          - { labels: '{names="90d, last day"}', value: 1 }
          - { labels: '{names="expired"}', value: 1 }

  - name: a dead address is critical only while it is published
    interval: 1m
    input_series:
      - { series: 'backhand_verdict_level', values: 0+0x10 }
      - { series: 'backhand_dns_address_published{host="live"}', values: 1+0x10 }
      - { series: 'backhand_dns_address_silent{host="live"}', values: 0+0x10 }
      - { series: 'backhand_dns_address_published{host="removed"}', values: 1 0+0x9 }
      - { series: 'backhand_dns_address_silent{host="removed"}', values: 1+0x10 }
      - { series: 'backhand_dns_address_published{host="stuck"}', values: 1+0x10 }
      - { series: 'backhand_dns_address_silent{host="stuck"}', values: 1+0x10 }
    promql_expr_test:
      - expr: count by (alertname, host) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="BackhandDeadAddressInDNS", host="stuck"}', value: 1 }
