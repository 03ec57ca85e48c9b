# Prometheus alert rules. Every agent reports farm metrics for the whole cluster, so the rules
# aggregate with max or min, never with sum. A range can be empty between two scrapes, so each rule
# with a short range falls back to the last sample.
groups:
  - name: backhand
    rules:
      - alert: BackhandUsersGetErrors
        expr: |
          max by (job, farm) (
            sum_over_time(backhand_farm_errors_per_second[1m]) / sum_over_time(backhand_farm_requests_per_second[1m])
            or backhand_farm_errors_per_second / backhand_farm_requests_per_second
          ) >= 0.01
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of requests to {{ $labels.farm }} are failing"
          description: Find the failing member on the status page, then run backhand drain NAME.

      - alert: BackhandRequestsHang
        expr: |
          max by (job, farm) (
            sum_over_time(backhand_farm_abandoned_per_second[1m]) / sum_over_time(backhand_farm_requests_per_second[1m])
            or backhand_farm_abandoned_per_second / backhand_farm_requests_per_second
          ) >= 0.01
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Clients give up on {{ $value | humanizePercentage }} of requests to {{ $labels.farm }}"
          description: Run backhand errors for the paths and members, then check the application and its database.

      - alert: BackhandHandshakesFail
        expr: backhand_finding{kind="handshake"} == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Most clients of a site fail the TLS handshake at {{ $labels.instance }}"
          description: Run backhand status there for the site, then check its certificate and intermediates.

      - alert: BackhandNobodyServes
        expr: max by (job, farm) (backhand_farm_members_serving) == 0 and on (job) max by (job) (backhand_verdict_level) == 2
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No member of {{ $labels.farm }} is available"
          description: Run backhand status to see why each member is unavailable.

      - alert: BackhandNoNews
        expr: |
          (count by (job) (last_over_time(backhand_verdict_level[1d])) unless on (job) backhand_verdict_level)
          or on () absent(backhand_verdict_level)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No agent {{ with $labels.job }}of {{ . }} {{ end }}can be scraped"
          description: Check that the agents are running and that Prometheus may open their status pages.

      - alert: BackhandAgentDown
        expr: up == 0 and on (job, instance) last_over_time(backhand_ready[1d])
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The agent at {{ $labels.instance }} is not responding"
          description: If it is a front, check that its clients can reach another one.

      - alert: BackhandMemberLost
        expr: time() - min by (job, farm, member) (backhand_member_out_timestamp_seconds{condition="lost"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} has been unavailable for {{ $value | humanizeDuration }}"
          description: Run backhand events for the cause. If only some agents report it, run backhand doctor on them.

      - alert: BackhandMemberFailing
        expr: max by (job, farm, member) (max_over_time(backhand_member_failing[30s]) or backhand_member_failing)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} is failing requests to {{ $labels.farm }}"
          description: Check the log of its web server.

      - alert: BackhandMemberForgotten
        expr: time() - min by (job, farm, member) (backhand_member_out_timestamp_seconds{condition="aside"}) > 86400
        for: 5m
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.member }} has been in maintenance for {{ $value | humanizeDuration }}"
          description: If the maintenance is finished, run backhand undrain NAME or backhand set NAME on.

      - alert: BackhandNoSpareMember
        expr: max by (job, farm) (backhand_farm_members_spare) == 0 and max by (job, farm) (backhand_farm_members) > 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.farm }} cannot afford to lose its largest member"
          description: Add a member, or bring one back into service.

      - alert: BackhandDeadAddressInDNS
        expr: max by (job, name, host, address) (backhand_dns_address_published * backhand_dns_address_silent) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.name }} points at {{ $labels.address }} ({{ $labels.host }}), which does not respond"
          description: Repair that host or remove its record. backhand status shows any error from the DNS provider.

      - alert: BackhandFinding
        expr: backhand_finding{kind!~"map|only_host|handshake"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has a finding of kind {{ $labels.kind }}"
          description: See its status page or backhand status for the fix.

      # A short-lived certificate is not overdue until the last sixth of its lifetime.
      - alert: BackhandCertificateEnds
        expr: |
          min by (job, names) (
            backhand_certificate_end_timestamp_seconds - time() < 86400
            unless backhand_certificate_end_timestamp_seconds - time()
              > (backhand_certificate_end_timestamp_seconds - backhand_certificate_start_timestamp_seconds) / 6
          )
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The certificate for {{ $labels.names }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}"
          description: The status page shows any error from ordering or loading it.
