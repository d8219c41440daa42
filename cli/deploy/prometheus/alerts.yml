# Prometheus alerting rules for an Ifrit cluster. Add this file to `rule_files`, and scrape every agent
# (`ifrit agent --metrics`) and the CA (`ifrit ca serve --metrics`) every 15 s. The rules are tested at that interval.
#
# If one Prometheus scrapes several clusters, add the label that identifies the cluster to each `by` and
# `on` clause.
#
# Each rule is tested with a real Prometheus: it fires in the incident that it names, and clears afterwards.
groups:
  - name: ifrit-members
    rules:
      # This rule excludes members that Prometheus can still scrape: they are running, so IfritPartition covers
      # them. It also excludes members that have been down for an hour, because they have probably been replaced.
      # `ifrit members` hides them after the same time.
      - alert: IfritMemberDown
        expr: count by (id, member) (ifrit_member_down_seconds < 3600) unless on (id) ifrit_build_info
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} is down, according to {{ $value }} agents"
          description: "Check its host. If it will not return, revoke {{ $labels.id }}."

      - alert: IfritPartition
        expr: count by (id, member) (ifrit_member_down_seconds) and on (id) ifrit_build_info
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.member }} is running, but {{ $value }} agents cannot reach it"
          description: "Compare `ifrit members` on both sides, and check the routes and firewalls between them."

      # Packet loss is random, so an agent may report it intermittently. `max_over_time` bridges the gaps.
      - alert: IfritPacketLoss
        expr: count by (member) (max_over_time(ifrit_problem{kind="lossy"}[1m]))
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} loses many packets"
          description: "Check its host's network interface, its link and its load."

      - alert: IfritLinkFailing
        expr: count by (kind, member) (ifrit_problem{kind=~"no-link|unreachable|values-missing"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} is live, but {{ $value }} agents cannot talk to it ({{ $labels.kind }})"
          description: "Check the MTU, routes and firewalls. `ifrit members` on those agents gives details."

      - alert: IfritServiceDown
        expr: max by (service) (ifrit_service_instances{health="passing"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No instance of {{ $labels.service }} passes its health check"
          description: "`ifrit services` shows the state of each instance."

  - name: ifrit-agents
    rules:
      - alert: IfritNotReady
        expr: ifrit_joined == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The agent on {{ $labels.instance }} is not ready"
          description: "Its `/readyz` gives the reason. Check its log for seed, certificate and clock errors."

      - alert: IfritUnconfirmed
        expr: ifrit_unconfirmed == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Too few contacts have confirmed the join of {{ $labels.instance }}"
          description: "Start the CA, or give the agent more seeds."

      - alert: IfritClockWrong
        expr: ifrit_problem{kind="clock-wrong"}
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong"
          description: "Synchronise it (NTP). The agent recovers by itself."

      - alert: IfritDuplicateIdentity
        expr: max_over_time(ifrit_problem{kind="duplicate-identity"}[1m])
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Peers refuse the agent on {{ $labels.instance }} as a duplicate"
          description: "If its machine or directory is a copy, stop it, empty its directory and enrol it anew."

      - alert: IfritOverloaded
        expr: max_over_time(ifrit_problem{kind="overloaded"}[1m])
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "The agent on {{ $labels.instance }} is short of CPU time, and detects crashes later"
          description: "Raise its CPU limit, or check whether the machine is being paused."

      - alert: IfritDiskFailing
        expr: ifrit_problem{kind="save-failed"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The agent on {{ $labels.instance }} cannot save its state"
          description: "Check whether its disk is full or read-only."

      - alert: IfritAccusedOften
        expr: increase(ifrit_rebuttals_made_total[5m]) > 5
        labels: { severity: warning }
        annotations:
          summary: "The agent on {{ $labels.instance }} keeps rebutting accusations"
          description: "Run `ifrit explain` there. Many accusers point to this host, and a single one to that accuser."

      # A peer's counter does not exist before its first violation, so `increase` misses that violation. The
      # second operand of `or` therefore matches counters that have appeared in the last five minutes.
      - alert: IfritProtocolViolation
        expr: |
          count by (peer) (
            increase(ifrit_misbehaviour_total[5m]) > 0
            or (
              (ifrit_misbehaviour_total unless ifrit_misbehaviour_total offset 5m)
              and on (instance) (ifrit_build_info offset 5m)
            )
          )
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} has violated the protocol"
          description: "If this recurs, upgrade or revoke that member."

  - name: ifrit-ca
    rules:
      - alert: IfritCaUnreachable
        expr: count(ifrit_problem{kind=~"ca-unreachable|ca-refused"})
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The check-ins of {{ $value }} agents with the CA fail"
          description: "Members keep running, but cannot enrol or renew. `ifrit members` shows the error."

      - alert: IfritCaClockWrong
        expr: count(ifrit_problem{kind="ca-clock-wrong"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The CA's clock differs from that of {{ $value }} agents"
          description: "Synchronise it (NTP). The CA and the agents recover by themselves."

      - alert: IfritRootExpiring
        expr: ifrit_ca_root_expiry_timestamp_seconds - time() < 90 * 86400
        labels: { severity: critical }
        annotations:
          summary: "The root of the CA on {{ $labels.instance }} expires within 90 days, and every certificate with it"
          description: "Replace it with `ifrit ca rotate --overlap 30d`."

      - alert: IfritRenewalFailing
        expr: ifrit_problem{kind="renewal-failed"}
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The agent on {{ $labels.instance }} cannot renew its certificate"
          description: "Its log gives the reason and the time that remains. Check the CA and the token issuer."

      - alert: IfritCaDatabaseFailing
        expr: min_over_time(ifrit_ca_healthy[1m]) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The CA on {{ $labels.instance }} cannot use its database"
          description: "Check whether its disk is full or read-only. The CA recovers by itself."

      - alert: IfritCaTrustFailing
        expr: ifrit_ca_platform_errors > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The CA on {{ $labels.instance }} cannot load its trust rules or an issuer's keys"
          description: "It keeps using the previous ones. Its log gives the reason."
