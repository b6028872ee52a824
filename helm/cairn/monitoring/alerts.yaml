# Prometheus alerting rules for Cairn. The scrape job must be named "cairn". See docs/monitoring.md.
#
# Each rule counts the affected nodes per fleet, so one cause raises one alert. `cairn_node_info` supplies the
# fleet's id, which is empty before the first release and on a node that has never joined. While a DaemonSet pod is
# replaced, its instance has two such series, so joins take one of them with `topk`. A description names up to
# five of the nodes; they are not labels, which would raise one alert for each. A host that is cut off reports
# all others as down, so a finding's hosts are those that most nodes name.
groups:
  - name: cairn.nodes
    rules:
      - alert: CairnNoMetrics
        expr: absent(up{job="cairn"} == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape any Cairn agent.
          description: >-
            All other Cairn alerts are blind. Check that the agents run, that they have the setting `metrics`,
            and that no firewall or NetworkPolicy blocks its port.

      # This rule and the next two require five minutes from the same node. A `for` clause would also fire while
      # game pods start one after another.
      - alert: CairnAgentsDown
        expr: |
          count by (job, namespace) (
            up{job="cairn"} == 0 and max_over_time(up{job="cairn"}[5m]) == 0 and up{job="cairn"} offset 5m
          )
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} Cairn agent(s) have been down for 5 minutes.'
          description: >-
            {{ with printf `topk(5, up{job=%q,namespace=%q} == 0)` $labels.job $labels.namespace | query }}On {{ range $at, $one := sortByLabel "instance" . }}{{ if $at }}, {{ end }}{{ $one.Labels.instance }}{{ end }}{{ if gt $value 5.0 }} and others{{ end }}. {{ end -}}
            Their games receive no rollbacks or kill switches. Find them with the query `up{job="cairn"} == 0`,
            read their logs and restart them.

      - alert: CairnAgentsNotReady
        expr: |
          count by (job, fleet) (
            cairn_node_info and on (job, instance) (max_over_time(cairn_ready[5m]) == 0 and cairn_ready offset 5m)
          )
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} Cairn agent(s) have had no version to serve for 5 minutes.'
          description: >-
            {{ with printf `topk(5, cairn_node_info{job=%q,fleet=%q} and on (job, instance) cairn_ready == 0)` $labels.job $labels.fleet | query }}On {{ range $at, $one := sortByLabel "name" . }}{{ if $at }}, {{ end }}{{ $one.Labels.name }}{{ end }}{{ if gt $value 5.0 }} and others{{ end }}. {{ end -}}
            Their games have no rules. Find them with the query `cairn_ready == 0` and run `cairn status` there.
            Check the channel names and the seeds. A new channel needs its first `cairn rollout`.

      - alert: CairnAgentsIsolated
        expr: |
          count by (job, fleet) (
            cairn_node_info and on (job, instance) (max_over_time(cairn_members[5m]) == 0 and cairn_members offset 5m)
          )
          and count by (job, fleet) (cairn_node_info offset 5m and cairn_node_info) > 1
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} Cairn agent(s) have had no peer for 5 minutes.'
          description: >-
            {{ with printf `topk(5, cairn_node_info{job=%q,fleet=%q} and on (job, instance) cairn_members == 0)` $labels.job $labels.fleet | query }}On {{ range $at, $one := sortByLabel "name" . }}{{ if $at }}, {{ end }}{{ $one.Labels.name }}{{ end }}{{ if gt $value 5.0 }} and others{{ end }}. {{ end -}}
            They exchange no events or kill switches with the fleet. Find them with the query `cairn_members == 0`
            and run `cairn doctor` there. Check the gossip port, the seeds and the cluster secret.

      - alert: CairnDiskFull
        expr: count by (job, fleet) (cairn_node_info and on (job, instance) cairn_disk_full == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} Cairn agent(s) have a full disk.'
          description: >-
            {{ with printf `topk(5, cairn_node_info{job=%q,fleet=%q} and on (job, instance) cairn_disk_full == 1)` $labels.job $labels.fleet | query }}On {{ range $at, $one := sortByLabel "name" . }}{{ if $at }}, {{ end }}{{ $one.Labels.name }}{{ end }}{{ if gt $value 5.0 }} and others{{ end }}. {{ end -}}
            They refuse events and new versions. `cairn status` names them. Free space on the volume of the state
            directory, or lower `event_log`. The agents resume without a restart.

      - alert: CairnCertificateExpiring
        expr: |
          count by (job, fleet) (cairn_node_info and on (job, instance) cairn_blocked{kind="certificate_expiring"} == 1)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The gossip certificate of {{ $value }} Cairn agent(s) is overdue for renewal.
          description: >-
            {{ with printf `topk(5, cairn_node_info{job=%q,fleet=%q} and on (job, instance) cairn_blocked{kind="certificate_expiring"} == 1)` $labels.job $labels.fleet | query }}On {{ range $at, $one := sortByLabel "name" . }}{{ if $at }}, {{ end }}{{ $one.Labels.name }}{{ end }}{{ if gt $value 5.0 }} and others{{ end }}. {{ end -}}
            Find them with the query `cairn_blocked{kind="certificate_expiring"} == 1` and renew the file in
            `tls_cert`. The agents reload it within 30 seconds.

      # The blocker excludes short-lived certificates that are renewed on time.
      - alert: CairnCertificateExpiryImminent
        expr: |
          count by (job, fleet) (
            cairn_node_info
            and on (job, instance) cairn_blocked{kind="certificate_expiring"} == 1
            and on (job, instance) cairn_certificate_expiry_timestamp_seconds - time() < 24 * 3600
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The gossip certificate of {{ $value }} Cairn agent(s) expires within a day, or has expired.
          description: >-
            {{ with printf `topk(5, cairn_node_info{job=%q,fleet=%q} and on (job, instance) cairn_blocked{kind="certificate_expiring"} == 1)` $labels.job $labels.fleet | query }}On {{ range $at, $one := sortByLabel "name" . }}{{ if $at }}, {{ end }}{{ $one.Labels.name }}{{ end }}{{ if gt $value 5.0 }} and others{{ end }}. {{ end -}}
            Peers reject a node without a valid certificate. Renew the file in `tls_cert` now. The agents reload
            it within 30 seconds.

      # A finding also covers hosts that Prometheus does not scrape.
      - alert: CairnClockOffset
        expr: |
          max by (job, fleet, code) (
            (cairn_findings{code="clock_offset"} > 0)
            * on (job, instance) group_left (fleet) topk by (job, instance) (1, cairn_node_info)
          )
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The clocks of {{ $value }} Cairn host(s) are wrong by more than a minute.'
          description: >-
            {{ with printf `topk(5, 2 * count by (host) (cairn_finding_host_info{code="clock_offset"} and on (job, instance) cairn_node_info{job=%[1]q,fleet=%[2]q}) > scalar(max(count by (host) (cairn_finding_host_info{code="clock_offset"} and on (job, instance) cairn_node_info{job=%[1]q,fleet=%[2]q}))))` $labels.job $labels.fleet | query }}On {{ range $at, $one := sortByLabel "host" . }}{{ if $at }}, {{ end }}{{ $one.Labels.host }}{{ end }}{{ if gt $value 5.0 }} and others{{ end }}. {{ end -}}
            Timers and scheduled values begin at the wrong time there. `cairn status` gives each offset. Repair the
            time synchronization; the agents need no restart.

  - name: cairn.control-plane
    rules:
      - alert: CairnCoordinatorUnreachable
        expr: |
          count by (job, fleet) (cairn_node_info{fleet!=""})
          unless on (job, fleet) (cairn_node_info and on (job, instance) cairn_coordinator_reachable == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Cairn has no live controller, or no controller reaches etcd.
          description: >-
            Live versions keep serving, but publishing, rollouts and automatic rollbacks fail. `cairn status`
            gives the cause. Start a controller or restore etcd. `cairn rollback --channel CHANNEL --break-glass` works
            meanwhile.

      - alert: CairnNoLeader
        expr: |
          count by (job, fleet) (cairn_node_info{fleet!=""} and on (job, instance) cairn_coordinator_reachable == 1)
          unless on (job, fleet) (cairn_node_info and on (job, instance) cairn_has_leader == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Cairn's controllers reach the coordinator, but have no leader.
          description: >-
            Timers do not fire, and staged rollouts neither advance nor roll back. Read the controllers' logs,
            and check that etcd accepts writes and grants leases.

      - alert: CairnSeveralLeaders
        expr: count by (job, fleet) (cairn_node_info{fleet!=""} and on (job, instance) cairn_is_leader == 1) > 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: One Cairn fleet has {{ $value }} leaders.
          description: >-
            Its controllers use different coordinators, so one change can overwrite another. Find them with the
            query `cairn_is_leader == 1`. Give all controllers the same etcd and prefix, or keep one embedded controller.

      - alert: CairnDecisionNotDurable
        expr: count by (job, fleet) (cairn_node_info and on (job, instance) cairn_not_durable == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A Cairn change is in effect, but is not stored in etcd.
          description: >-
            {{ with printf `topk(5, cairn_node_info{job=%q,fleet=%q} and on (job, instance) cairn_not_durable == 1)` $labels.job $labels.fleet | query }}On {{ range $at, $one := sortByLabel "name" . }}{{ if $at }}, {{ end }}{{ $one.Labels.name }}{{ end }}{{ if gt $value 5.0 }} and others{{ end }}. {{ end -}}
            The change is lost if all nodes lose their disks, so do not restart or replace the whole fleet now.
            `cairn status` on a controller lists the change. Make etcd reachable and writable.

      - alert: CairnRolloutsBlocked
        expr: |
          count by (job, fleet, kind) (
            (cairn_blocked{kind!~"coordinator_unreachable|rollout_stalled|certificate_expiring"} == 1)
            * on (job, instance) group_left (fleet) topk by (job, instance) (1, cairn_node_info)
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Cairn rollouts or rollbacks are blocked by {{ $labels.kind }}.
          description: Run `cairn status` on a controller. It prints the cause and the fix.

  - name: cairn.releases
    rules:
      - alert: CairnRolloutStalled
        expr: count by (job, fleet) (cairn_node_info and on (job, instance) cairn_blocked{kind="rollout_stalled"} == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A step of a Cairn rollout has exceeded its progress deadline.
          description: >-
            `cairn rollout status` lists the nodes that it waits for. Repair them, or end the wait with
            `cairn rollout promote` or `cairn rollout abort`.

      - alert: CairnRolloutRolledBack
        expr: count by (job, fleet) (cairn_node_info and on (job, instance) increase(cairn_automatic_rollbacks_total[30m]) > 0)
        labels: {severity: warning}
        annotations:
          summary: Cairn rolled back a staged rollout in the last 30 minutes.
          description: >-
            The previous version serves again. `cairn history` names the gate that failed. Fix the rules and
            publish a new version.

      - alert: CairnVersionRejected
        expr: |
          count by (job, fleet, channel) (
            (cairn_version_rejected == 1) * on (job, instance) group_left (fleet) topk by (job, instance) (1, cairn_node_info)
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} Cairn agent(s) reject the desired version of {{ $labels.channel }}.'
          description: >-
            {{ with printf `topk(5, cairn_node_info{job=%q,fleet=%q} and on (job, instance) cairn_version_rejected{channel=%q} == 1)` $labels.job $labels.fleet $labels.channel | query }}On {{ range $at, $one := sortByLabel "name" . }}{{ if $at }}, {{ end }}{{ $one.Labels.name }}{{ end }}{{ if gt $value 5.0 }} and others{{ end }}. {{ end -}}
            They keep serving the previous version. `cairn status` names them and gives the reason. Run
            `cairn rollback`, or upgrade the agents if the version needs a newer one.

      # A partitioned node does not know that it is behind, so this compares it with the whole fleet. Causes that
      # have their own alert are excluded.
      - alert: CairnNodesBehind
        expr: |
          count by (job, fleet, channel) (
            cairn_generation * on (job, instance) group_left (fleet) topk by (job, instance) (1, cairn_node_info)
            < on (job, fleet, channel) group_left ()
            max by (job, fleet, channel) (cairn_desired_generation * on (job, instance) group_left (fleet) topk by (job, instance) (1, cairn_node_info))
            unless on (job, instance, channel) cairn_version_rejected == 1
            unless on (job, instance) (cairn_disk_full == 1 or cairn_members == 0)
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} Cairn agent(s) serve an outdated generation of {{ $labels.channel }}.'
          description: >-
            {{ with printf `topk(5, 2 * count by (host) (cairn_finding_host_info{code="member_lagging"} and on (job, instance) cairn_node_info{job=%[1]q,fleet=%[2]q}) > scalar(max(count by (host) (cairn_finding_host_info{code="member_lagging"} and on (job, instance) cairn_node_info{job=%[1]q,fleet=%[2]q}))))` $labels.job $labels.fleet | query }}On {{ range $at, $one := sortByLabel "host" . }}{{ if $at }}, {{ end }}{{ $one.Labels.host }}{{ end }}{{ if gt $value 5.0 }} and others{{ end }}. {{ end -}}
            They have missed a rollout or a rollback. `cairn status` names the nodes that lag or are partitioned.
            Run `cairn doctor` there.

      # During a staged rollout, its gates compare the requests. At least ten must fail, so that a quiet service
      # does not fire for one.
      - alert: CairnRequestsFailing
        expr: |
          sum by (job, fleet, channel) (
            increase(cairn_game_requests_total{state="failed"}[5m])
            * on (job, instance) group_left (fleet) topk by (job, instance) (1, cairn_node_info)
          ) >= 10
          > 0.1 * sum by (job, fleet, channel) (
            increase(cairn_game_requests_total{state=~"finished|failed"}[5m])
            * on (job, instance) group_left (fleet) topk by (job, instance) (1, cairn_node_info)
          )
          unless on (job, fleet, channel) (
            (max_over_time(cairn_rollout_running[5m]) == 1)
            * on (job, instance) group_left (fleet) topk by (job, instance) (1, cairn_node_info)
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'More than a tenth of the requests on {{ $labels.channel }} fail, outside a rollout.'
          description: >-
            {{ with printf `topk(5, cairn_node_info{job=%q,fleet=%q} and on (job, instance) increase(cairn_game_requests_total{channel=%q,state="failed"}[5m]) > 0)` $labels.job $labels.fleet $labels.channel | query }}On {{ range $at, $one := sortByLabel "name" . }}{{ if $at }}, {{ end }}{{ $one.Labels.name }}{{ end }}. {{ end -}}
            `cairn history --timeline` shows the releases, timers and scheduled values that preceded it.

  - name: cairn.events
    rules:
      - alert: CairnEventsLost
        expr: count by (job, fleet) (cairn_node_info and on (job, instance) increase(cairn_consumer_gaps_total[30m]) > 0)
        labels: {severity: warning}
        annotations:
          summary: Cairn events expired before a consumer read them.
          description: >-
            The consumer was notified of the gap and must reconcile its state. Find its node with the query
            `increase(cairn_consumer_gaps_total[30m]) > 0`. Raise `keep_events` and `event_log` to cover its downtime.

      - alert: CairnEventsDeadLettered
        expr: sum by (job, fleet) ((cairn_events_set_aside > 0) * on (job, instance) group_left (fleet) topk by (job, instance) (1, cairn_node_info))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} dead-lettered Cairn event(s) await a decision.'
          description: >-
            Only the node that accepted them has them. Find it with the query `cairn_events_set_aside > 0`, and
            run `cairn events aside` there to list them, then publish them again or drop them.

  # Each node lists the whole fleet's findings, so these rules take the maximum.
  - name: cairn.findings
    rules:
      # A problem is omitted only while an alert above reports it for the same fleet, because those alerts test other
      # metrics. The listed codes wait five more minutes, so that a restart can end and that alert can fire first.
      # The two alerts that wait ten minutes also count while they are pending. Problems that usually affect one host
      # page nobody: CairnGameWarnings, CairnClockOffset and CairnWarnings report them.
      - alert: CairnProblems
        expr: |
          max by (job, fleet, code) (
            (
              cairn_findings{severity="problem", code!~"member_down|agent_stopped|clock_offset|crash_rate|game_(gone|hung|signal|stuck|cannot_load)"} > 0
              unless (
                cairn_findings{code=~"coordinator_.*|rollout_stalled|no_controller_key|revoked_record|generation_ahead|certificate_expiring|content_missing|foreign_fleet|two_coordinators|not_durable|seed_unreachable|member_lagging|version_rejected|disk_full|dead_letters"}
                unless (min_over_time(cairn_findings{severity="problem"}[5m]) > 0 and cairn_findings{severity="problem"} offset 5m > 0)
              )
            )
            * on (job, instance) group_left (fleet) topk by (job, instance) (1, cairn_node_info)
          )
          unless on (job, fleet, code) (
            label_replace(ALERTS{alertstate="firing", alertname="CairnRolloutsBlocked"}, "code", "$1", "kind", "(.*)")
            or label_replace(ALERTS{alertstate="firing", alertname=~"Cairn(CoordinatorUnreachable|AgentsIsolated)"}, "code", "coordinator_unreachable", "", "")
            or label_replace(ALERTS{alertstate="firing", alertname=~"Cairn(AgentsIsolated|AgentsNotReady)"}, "code", "seed_unreachable", "", "")
            or label_replace(ALERTS{alertstate="firing", alertname="CairnRolloutStalled"}, "code", "rollout_stalled", "", "")
            or label_replace(ALERTS{alertstate="firing", alertname="CairnDecisionNotDurable"}, "code", "not_durable", "", "")
            or label_replace(ALERTS{alertstate="firing", alertname="CairnNodesBehind"}, "code", "member_lagging", "", "")
            or label_replace(ALERTS{alertstate="firing", alertname="CairnVersionRejected"}, "code", "version_rejected", "", "")
            or label_replace(ALERTS{alertstate="firing", alertname="CairnDiskFull"}, "code", "disk_full", "", "")
            or label_replace(ALERTS{alertstate="firing", alertname="CairnEventsDeadLettered"}, "code", "dead_letters", "", "")
            or label_replace(ALERTS{alertname="CairnCertificateExpiring"}, "code", "certificate_expiring", "", "")
            or label_replace(ALERTS{alertname="CairnSeveralLeaders"}, "code", "two_coordinators", "", "")
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'Cairn has {{ $value }} problem(s) of the kind {{ $labels.code }}.'
          description: >-
            {{ with printf `topk(5, 2 * count by (host) (cairn_finding_host_info{code=%[1]q} and on (job, instance) cairn_node_info{job=%[2]q,fleet=%[3]q}) > scalar(max(count by (host) (cairn_finding_host_info{code=%[1]q} and on (job, instance) cairn_node_info{job=%[2]q,fleet=%[3]q}))))` $labels.code $labels.job $labels.fleet | query }}On {{ range $at, $one := sortByLabel "host" . }}{{ if $at }}, {{ end }}{{ $one.Labels.host }}{{ end }}{{ if gt $value 5.0 }} and others{{ end }}. {{ end -}}
            `cairn status` gives the next step, `cairn history --timeline` what preceded it, and
            `cairn explain {{ $labels.code }}` its meaning.

      - alert: CairnGameWarnings
        expr: |
          max by (job, fleet, code) (
            (sum without (severity) (cairn_findings{code=~"crash_rate|game_(gone|hung|signal|stuck|cannot_load)"}) > 0)
            * on (job, instance) group_left (fleet) topk by (job, instance) (1, cairn_node_info)
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Cairn has {{ $value }} finding(s) about games, of the kind {{ $labels.code }}.'
          description: >-
            {{ with printf `topk(5, 2 * count by (host) (cairn_finding_host_info{code=%[1]q} and on (job, instance) cairn_node_info{job=%[2]q,fleet=%[3]q}) > scalar(max(count by (host) (cairn_finding_host_info{code=%[1]q} and on (job, instance) cairn_node_info{job=%[2]q,fleet=%[3]q}))))` $labels.code $labels.job $labels.fleet | query }}On {{ range $at, $one := sortByLabel "host" . }}{{ if $at }}, {{ end }}{{ $one.Labels.host }}{{ end }}{{ if gt $value 5.0 }} and others{{ end }}. {{ end -}}
            `cairn status` gives the next step, `cairn history --timeline` what preceded it, and
            `cairn explain {{ $labels.code }}` its meaning.

      # A restarted agent needs 30 s to find a divergence again, which must not resolve the alert. While a target
      # does not answer, `member_down` waits two more minutes, so that CairnAgentsDown can fire instead.
      - alert: CairnWarnings
        expr: |
          max by (job, fleet, code) (
            (
              max_over_time(cairn_findings{severity="warning", code!~"no_leader|clock_offset|reload_pending|games_pinned"}[90s]) > 0
              or cairn_findings{code="agent_stopped"} > 0
              or (cairn_findings{code="member_down"} > 0 unless on (job) up == 0)
              or (
                cairn_findings{code="member_down"} > 0 and cairn_findings{code="member_down"} offset 2m > 0
                unless on (job) ALERTS{alertstate="firing", alertname="CairnAgentsDown"}
              )
            )
            * on (job, instance) group_left (fleet) topk by (job, instance) (1, cairn_node_info)
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Cairn has {{ $value }} warning(s) of the kind {{ $labels.code }}.'
          description: >-
            {{ with printf `topk(5, 2 * count by (host) (cairn_finding_host_info{code=%[1]q} and on (job, instance) cairn_node_info{job=%[2]q,fleet=%[3]q}) > scalar(max(count by (host) (cairn_finding_host_info{code=%[1]q} and on (job, instance) cairn_node_info{job=%[2]q,fleet=%[3]q}))))` $labels.code $labels.job $labels.fleet | query }}On {{ range $at, $one := sortByLabel "host" . }}{{ if $at }}, {{ end }}{{ $one.Labels.host }}{{ end }}{{ if gt $value 5.0 }} and others{{ end }}. {{ end -}}
            `cairn status` gives the next step, `cairn history --timeline` what preceded it, and
            `cairn explain {{ $labels.code }}` its meaning.

      - alert: CairnServersNotUpdated
        expr: |
          max by (job, fleet, code) (
            (cairn_findings{code=~"reload_pending|games_pinned"} > 0)
            * on (job, instance) group_left (fleet) topk by (job, instance) (1, cairn_node_info)
          )
        for: 15m
        labels: {severity: info}
        annotations:
          summary: 'Some game servers have kept an earlier version ({{ $labels.code }}).'
          description: >-
            {{ with printf `topk(5, 2 * count by (host) (cairn_finding_host_info{code=%[1]q} and on (job, instance) cairn_node_info{job=%[2]q,fleet=%[3]q}) > scalar(max(count by (host) (cairn_finding_host_info{code=%[1]q} and on (job, instance) cairn_node_info{job=%[2]q,fleet=%[3]q}))))` $labels.code $labels.job $labels.fleet | query }}On {{ range $at, $one := sortByLabel "host" . }}{{ if $at }}, {{ end }}{{ $one.Labels.host }}{{ end }}{{ if gt $value 5.0 }} and others{{ end }}. {{ end -}}
            This is normal for the length of a match. `cairn status` names the nodes; empty or restart their servers.
