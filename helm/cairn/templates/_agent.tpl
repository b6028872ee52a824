{{/*
The agent's container and volumes. Each template takes the chart's context and the agent's place:

  controller  in a pod without games, beside the bridge
  daemonset   on the host network
  sidecar     in a game's pod
*/}}

{{/* Whether the agent gets the coordinator's settings and controller.key. */}}
{{- define "cairn.agent.isController" -}}
{{- if or (eq (index . 1) "controller") (include "cairn.agents.useEtcd" (index . 0)) }}true{{ end }}
{{- end }}

{{- define "cairn.agent.seeds" -}}
{{- $root := index . 0 }}{{ $seeds := $root.Values.agents.seeds }}{{ $mode := $root.Values.agents.mode }}
{{- $service := printf "%s-%%s.%s.svc:7601" (include "cairn.name" $root) $root.Release.Namespace }}
{{- $controllers := include "cairn.controllers" $root }}
{{- /* A single controller would only find itself. */}}
{{- if and $controllers (or (ne (index . 1) "controller") (ne $controllers "1")) }}
{{- $seeds = append $seeds (printf $service "controllers") }}
{{- end }}
{{- /* Through other agents, a new pod gets the live version while no controller runs. */}}
{{- if or (eq $mode "daemonset") (and (eq $mode "none") (not $controllers)) }}
{{- $seeds = append $seeds (printf $service "agents") }}
{{- end }}
{{- join "," $seeds }}
{{- end }}

{{- define "cairn.agent.env" -}}
{{- $root := index . 0 }}{{ $place := index . 1 }}{{ $etcd := $root.Values.etcd }}
{{- $isOnHost := eq $place "daemonset" }}
- {name: AGENT_POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
- {name: CAIRN_NAME, valueFrom: {fieldRef: {fieldPath: {{ ternary "spec.nodeName" "metadata.name" $isOnHost }}}}}
{{- /* After --reuse-values from an older chart the value is absent, which means true. */}}
{{- if or (ne $place "controller") (ne (toJson $root.Values.controllers.serveChannels) "false") }}
- {name: CAIRN_CHANNELS, value: {{ join "," $root.Values.channels | quote }}}
{{- end }}
{{- with $root.Values.fleet }}
- {name: CAIRN_FLEET, value: {{ . | quote }}}
{{- end }}
- {name: CAIRN_STATE, value: /var/lib/cairn/state}
- {name: CAIRN_TRUST, value: /etc/cairn/trust}
- {name: CAIRN_GOSSIP, value: "0.0.0.0:7601"}
- {name: CAIRN_ADVERTISE, value: "$(AGENT_POD_IP):7601"}
- {name: CAIRN_API, value: "{{ ternary "127.0.0.1" "0.0.0.0" $isOnHost }}:7600"}
- {name: CAIRN_SOCKET, value: /run/cairn/cairn.sock}
- {name: RUST_LOG, value: {{ $root.Values.agents.log | default "info" | quote }}}
{{- if eq $place "controller" }}
- {name: CAIRN_NO_GAMES, value: "true"}
{{- /* Agents dial a Service, whose name stays. */}}
- {name: CAIRN_ALLOW_NO_HOSTS, value: "true"}
{{- else if or (not $isOnHost) $root.Values.agents.sharedDirectory }}
- {name: CAIRN_GAMES, value: /run/cairn/games}
{{- end }}
{{- /* An upgrade can stop all agents and the controller at once. A sidecar must end with its game. */}}
{{- if $isOnHost }}
- {name: CAIRN_AWAIT_CONTROLLER, value: 20s}
{{- end }}
{{- $health := $root.Values.agents.health | default dict }}
{{- if and (ne $place "controller") (or $health.url $health.command) }}
{{- range $name, $value := $health }}{{ if $value }}
- {name: CAIRN_HEALTH_{{ upper $name }}, value: {{ $value | quote }}}
{{- end }}{{ end }}
{{- end }}
{{- if include "cairn.metrics" $root }}
- {name: CAIRN_METRICS, value: "{{ ternary "$(AGENT_POD_IP)" "0.0.0.0" $isOnHost }}:{{ $root.Values.metrics.port }}"}
{{- end }}
{{- with include "cairn.agent.seeds" . }}
- {name: CAIRN_SEEDS, value: {{ . | quote }}}
{{- end }}
{{- with $root.Values.agents.zone }}
- {name: CAIRN_ZONE, value: {{ . | quote }}}
{{- end }}
{{- with $root.Values.agents.shard }}
- {name: CAIRN_SHARD, value: {{ . | quote }}}
{{- end }}
{{- with $root.Values.agents.labels }}
- {name: CAIRN_LABELS, value: {{ join "," . | quote }}}
{{- end }}
{{- if include "cairn.agent.isController" . }}
{{- if and $root.Values.controllers.webhooks (not $root.Values.controllers.secret) }}
{{- fail "controllers.webhooks needs controllers.secret, the Secret with the URLs" }}
{{- end }}
{{- /* Kubernetes expands $(NAME) and $$ in a value, but not their JSON escapes. */}}
{{- range $name, $tables := pick $root.Values.controllers "webhooks" "gates" }}{{ if $tables }}
- {name: CAIRN_{{ upper $name }}, value: {{ toJson $tables | replace "$" "\\u0024" | quote }}}
{{- end }}{{ end }}
{{- end }}
{{- if not (include "cairn.agent.isController" .) }}
{{- if eq (index . 1) "sidecar" }}
- {name: CAIRN_EPHEMERAL, value: "true"}
{{- end }}
{{- else if not $etcd.endpoints }}
- {name: CAIRN_EMBEDDED, value: "true"}
{{- else }}
- {name: CAIRN_ETCD_ENDPOINTS, value: {{ join "," $etcd.endpoints | quote }}}
- {name: CAIRN_ETCD_PREFIX, value: {{ $etcd.prefix | quote }}}
{{- with $etcd.budget }}
- {name: CAIRN_ETCD_BUDGET, value: {{ . | quote }}}
{{- end }}
{{- if hasPrefix "https:" (first $etcd.endpoints) }}
- {name: CAIRN_ETCD_CA_FILE, value: /etc/cairn/etcd/ca.crt}
{{- end }}
{{- if $etcd.clientCertificate }}
- {name: CAIRN_ETCD_CERT_FILE, value: /etc/cairn/etcd/tls.crt}
- {name: CAIRN_ETCD_KEY_FILE, value: /etc/cairn/etcd/tls.key}
{{- end }}
{{- with $etcd.secret }}
- {name: CAIRN_ETCD_USER, valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: username, optional: true}}}
{{- /* Only a file follows a rotation. It excludes a password in `env`. */}}
{{- $needsVariable := false }}
{{- range $root.Values.env }}{{ if eq .name "CAIRN_ETCD_PASSWORD" }}{{ $needsVariable = true }}{{ end }}{{ end }}
{{- if $needsVariable }}
- {name: CAIRN_ETCD_PASSWORD, valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: password, optional: true}}}
{{- else }}
- {name: CAIRN_ETCD_PASSWORD_FILE, value: /etc/cairn/etcd/password}
{{- end }}
{{- end }}
{{- end }}
{{- if $root.Values.certificates.issuer.name }}
- {name: CAIRN_TLS_CERT, value: /etc/cairn/tls/tls.crt}
- {name: CAIRN_TLS_KEY, value: /etc/cairn/tls/tls.key}
- {name: CAIRN_TLS_CA, value: /etc/cairn/tls/ca.crt}
- {name: CAIRN_TLS_NAMES, value: cairn-agent.*.svc}
{{- if not $isOnHost }}
- {name: CAIRN_API_CERT, value: /etc/cairn/tls/tls.crt}
- {name: CAIRN_API_KEY, value: /etc/cairn/tls/tls.key}
{{- end }}
{{- end }}
{{- end }}

{{/*
/readyz succeeds once every channel has a version. A controller cannot wait for that, because it releases the first
one. No probe depends on etcd or the API server.
*/}}
{{- define "cairn.agent" -}}
{{- $root := index . 0 }}{{ $place := index . 1 }}
{{- $probe := eq $place "daemonset" | ternary (dict "port" 7600 "host" "127.0.0.1") (dict "port" 7600 "scheme" "HTTPS") }}
{{- $holdsGame := and (eq $place "sidecar") (not $root.Values.agents.startWithoutRules) -}}
name: cairn-agent
{{ include "cairn.image" $root }}
args: [agent]
{{ include "cairn.env" (list $root (include "cairn.agent.env" .) $place) }}
ports:
  - {name: gossip, containerPort: 7601, protocol: TCP}
  - {name: api, containerPort: 7600, protocol: TCP}
  {{- if include "cairn.metrics" $root }}
  - {name: cairn-metrics, containerPort: {{ $root.Values.metrics.port }}, protocol: TCP}
  {{- end }}
startupProbe:
  httpGet: {{ toJson (merge (dict "path" (ternary "/readyz" "/livez" $holdsGame)) $probe) }}
  periodSeconds: 1
  timeoutSeconds: 5
  # An agent reads its event log before it answers probes, and a sidecar may have to wait for the first release. A
  # restart helps with neither, so the limit is beyond any pod's life.
  failureThreshold: 1000000000
readinessProbe:
  httpGet: {{ toJson (merge (dict "path" (or $holdsGame (eq $place "daemonset") | ternary "/readyz" "/livez")) $probe) }}
  periodSeconds: 5
  timeoutSeconds: 5
livenessProbe:
  httpGet: {{ toJson (merge (dict "path" "/livez") $probe) }}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
resources: {{ toJson (and (eq $place "controller") $root.Values.controllers.resources | default $root.Values.agents.resources) }}
securityContext: {{- include "cairn.container.security" $root | nindent 2 }}
volumeMounts:
  - {name: cairn-state, mountPath: /var/lib/cairn}
  - {name: cairn-run, mountPath: /run/cairn}
  - {name: cairn-trust, mountPath: /etc/cairn/trust, readOnly: true}
  {{- if and $root.Values.controllers.secret (include "cairn.agent.isController" .) }}
  - {name: cairn-outbound, mountPath: /etc/cairn/outbound, readOnly: true}
  {{- end }}
  {{- if include "cairn.agent.etcdSecret" . }}
  - {name: cairn-etcd, mountPath: /etc/cairn/etcd, readOnly: true}
  {{- end }}
  {{- if $root.Values.certificates.issuer.name }}
  - {name: cairn-tls, mountPath: /etc/cairn/tls, readOnly: true}
  {{- end }}
{{- end }}

{{- define "cairn.agent.etcdSecret" -}}
{{- $etcd := (index . 0).Values.etcd }}
{{- if and $etcd.endpoints (include "cairn.agent.isController" .) }}{{ $etcd.secret }}{{ end }}
{{- end }}

{{/* The volumes with secrets. The pod adds cairn-state and cairn-run. */}}
{{- define "cairn.agent.secrets" -}}
{{- $root := index . 0 }}{{ $trust := $root.Values.trust.secret | quote }}{{ $issuer := $root.Values.certificates.issuer.name -}}
# Only these files reach the pod, whatever else the secret holds.
- name: cairn-trust
  projected:
    defaultMode: 0440
    sources:
      - secret: {name: {{ $trust }}, items: [{key: root.pub, path: root.pub}, {key: keys.list, path: keys.list}]}
      - secret: {name: {{ $trust }}, items: [{key: cluster.key, path: cluster.key}], optional: {{ not (empty $issuer) }}}
      {{- if include "cairn.agent.isController" . }}
      - secret: {name: {{ $trust }}, items: [{key: controller.key, path: controller.key}], optional: true}
      {{- end }}
{{- if and $root.Values.controllers.secret (include "cairn.agent.isController" .) }}
- {name: cairn-outbound, secret: {secretName: {{ $root.Values.controllers.secret | quote }}, defaultMode: 0440}}
{{- end }}
{{- with include "cairn.agent.etcdSecret" . }}
- {name: cairn-etcd, secret: {secretName: {{ . | quote }}, defaultMode: 0440}}
{{- end }}
{{- if $issuer }}
- {name: cairn-tls, secret: {secretName: {{ include "cairn.name" $root }}-agent-tls, defaultMode: 0440}}
{{- end }}
{{- end }}
