{{/* Labels common to all objects. */}}
{{- define "cairn.labels" -}}
{{ include "cairn.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "cairn.selector" -}}
app.kubernetes.io/name: cairn
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* Derived from the release name only, so that no override can make two releases collide. */}}
{{- define "cairn.name" -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- end }}

{{- define "cairn.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/*
Fails if a secret or one of its keys is missing; `a|b` accepts either key. The check needs a cluster, so
`helm template` skips it, and the pods then wait for the secret and report that. Helm stores its releases in
secrets, so the installing user is allowed to list them.
*/}}
{{- define "cairn.secret" -}}
{{- $root := index . 0 }}{{ $name := index . 1 }}{{ $setting := index . 2 }}{{ $keys := index . 3 }}
{{- with lookup "v1" "Secret" $root.Release.Namespace "" }}
{{- $secret := dict }}
{{- range .items }}{{ if eq .metadata.name $name }}{{ $secret = . }}{{ end }}{{ end }}
{{- if not $secret }}
{{- fail (printf "%s names the secret %q, which does not exist in namespace %s: create it with `kubectl create secret generic %s --namespace %s --from-file DIRECTORY`" $setting $name $root.Release.Namespace $name $root.Release.Namespace) }}
{{- end }}
{{- range $keys }}
{{- $found := false }}
{{- range splitList "|" . }}{{ if index ($secret.data | default dict) . }}{{ $found = true }}{{ end }}{{ end }}
{{- if not $found }}
{{- fail (printf "%s names the secret %q, which has no %s" $setting $name (replace "|" " or " .)) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "cairn.secrets" -}}
{{- $keys := list "root.pub" "keys.list" }}
{{- if not .Values.certificates.issuer.name }}{{ $keys = append $keys "cluster.key" }}{{ end }}
{{- include "cairn.secret" (list . .Values.trust.secret "trust.secret" $keys) }}
{{- $files := list }}
{{- if hasPrefix "https:" (first .Values.etcd.endpoints) }}{{ $files = append $files "ca.crt" }}{{ end }}
{{- if .Values.etcd.clientCertificate }}{{ $files = concat $files (list "tls.crt" "tls.key") }}{{ end }}
{{- if and $files (not .Values.etcd.secret) }}
{{- fail (printf "etcd.secret is missing: set it to the secret that contains %s for etcd" (join ", " $files)) }}
{{- end }}
{{- with .Values.etcd.secret }}{{ include "cairn.secret" (list $ . "etcd.secret" $files) }}{{ end }}
{{- if .Values.bridge.enabled }}
{{- include "cairn.secret" (list . .Values.bridge.secret "bridge.secret" (list "bridge.key|operator.key" "bridge.policy|operator.key")) }}
{{- end }}
{{- end }}

{{/* Pods run as an unprivileged user. The group lets them read mounted secrets. */}}
{{- define "cairn.pod.security" -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
fsGroupChangePolicy: OnRootMismatch
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "cairn.container.security" -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{/*
The agent's container. Takes the chart's context, the API's listen address, the field with the node name, and the
readiness path (/readyz succeeds once every channel has a version). No probe depends on etcd or the API server.
An extra argument "no-games" marks an agent that no game reads from.
*/}}
{{- define "cairn.agent" -}}
{{- $root := index . 0 }}{{ $api := index . 1 }}{{ $name := index . 2 }}{{ $ready := index . 3 }}
{{- $etcd := $root.Values.etcd }}
{{- $seeds := $root.Values.agents.seeds }}
{{- if ne $root.Values.agents.mode "sidecar" }}
{{- $seeds = append $seeds (printf "%s-agents.%s.svc:7601" (include "cairn.name" $root) $root.Release.Namespace) }}
{{- end }}
{{- $probe := dict "port" 7600 "scheme" "HTTPS" }}
{{- if eq $api "127.0.0.1" }}{{ $probe = dict "port" 7600 "host" $api }}{{ end -}}
name: cairn-agent
image: {{ include "cairn.image" $root }}
imagePullPolicy: {{ $root.Values.image.pullPolicy }}
args: [agent]
env:
  - {name: CAIRN_NAME, valueFrom: {fieldRef: {fieldPath: {{ $name }}}}}
  - {name: CAIRN_CHANNELS, value: {{ join "," $root.Values.channels | quote }}}
  - {name: CAIRN_STATE, value: /var/lib/cairn/state}
  - {name: CAIRN_TRUST, value: /etc/cairn/trust}
  - {name: CAIRN_GOSSIP, value: {{ "0.0.0.0:7601" | quote }}}
  - {name: CAIRN_API, value: {{ printf "%s:7600" $api | quote }}}
  - {name: CAIRN_SOCKET, value: /run/cairn/cairn.sock}
  {{- if has "no-games" . }}
  - {name: CAIRN_NO_GAMES, value: "true"}
  {{- end }}
  {{- with $seeds }}
  - {name: CAIRN_SEEDS, value: {{ join "," . | quote }}}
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
  - {name: RUST_LOG, value: {{ $root.Values.agents.log | default "info" | quote }}}
  - {name: CAIRN_ETCD_ENDPOINTS, value: {{ join "," $etcd.endpoints | quote }}}
  - {name: CAIRN_ETCD_PREFIX, value: {{ $etcd.prefix | quote }}}
  {{- if hasPrefix "https:" (first $etcd.endpoints) }}
  - {name: CAIRN_ETCD_CA_FILE, value: /etc/cairn/etcd/ca.crt}
  {{- end }}
  {{- if $etcd.clientCertificate }}
  - {name: CAIRN_ETCD_CERT_FILE, value: /etc/cairn/etcd/tls.crt}
  - {name: CAIRN_ETCD_KEY_FILE, value: /etc/cairn/etcd/tls.key}
  {{- end }}
  {{- if $etcd.secret }}
  - {name: CAIRN_ETCD_USER, valueFrom: {secretKeyRef: {name: {{ $etcd.secret }}, key: username, optional: true}}}
  - {name: CAIRN_ETCD_PASSWORD, valueFrom: {secretKeyRef: {name: {{ $etcd.secret }}, key: password, optional: true}}}
  {{- end }}
  {{- if $root.Values.certificates.issuer.name }}
  - {name: CAIRN_TLS_CERT, value: /etc/cairn/tls/tls.crt}
  - {name: CAIRN_TLS_KEY, value: /etc/cairn/tls/tls.key}
  - {name: CAIRN_TLS_CA, value: /etc/cairn/tls/ca.crt}
  - {name: CAIRN_TLS_NAMES, value: cairn-agent.*.svc}
  {{- if ne $api "127.0.0.1" }}
  - {name: CAIRN_API_CERT, value: /etc/cairn/tls/tls.crt}
  - {name: CAIRN_API_KEY, value: /etc/cairn/tls/tls.key}
  {{- end }}
  {{- end }}
ports:
  - {name: gossip, containerPort: 7601, protocol: TCP}
  - {name: api, containerPort: 7600, protocol: TCP}
startupProbe:
  httpGet: {{ toJson (merge (dict "path" "/livez") $probe) }}
  periodSeconds: 2
  # The agent reads its event log, which may be large, before it responds.
  failureThreshold: 150
readinessProbe:
  httpGet: {{ toJson (merge (dict "path" $ready) $probe) }}
  periodSeconds: 5
livenessProbe:
  httpGet: {{ toJson (merge (dict "path" "/livez") $probe) }}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
resources: {{ toJson $root.Values.agents.resources }}
securityContext: {{- include "cairn.container.security" $root | nindent 2 }}
volumeMounts:
  - {name: cairn-state, mountPath: /var/lib/cairn}
  - {name: cairn-run, mountPath: /run/cairn}
  - {name: cairn-trust, mountPath: /etc/cairn/trust, readOnly: true}
  {{- if $etcd.secret }}
  - {name: cairn-etcd, mountPath: /etc/cairn/etcd, readOnly: true}
  {{- end }}
  {{- if $root.Values.certificates.issuer.name }}
  - {name: cairn-tls, mountPath: /etc/cairn/tls, readOnly: true}
  {{- end }}
{{- end }}

{{/* The agent's volumes. Takes the chart's context and an optional host directory. */}}
{{- define "cairn.volumes" -}}
{{- $root := index . 0 }}{{ $directory := index . 1 }}
{{- if $directory -}}
- {name: cairn-state, hostPath: {path: {{ $directory | quote }}, type: Directory}}
{{- else -}}
- {name: cairn-state, emptyDir: {}}
{{- end }}
- {name: cairn-run, emptyDir: {}}
- {name: cairn-trust, secret: {secretName: {{ $root.Values.trust.secret }}, defaultMode: 0440}}
{{- with $root.Values.etcd.secret }}
- {name: cairn-etcd, secret: {secretName: {{ . }}, defaultMode: 0440}}
{{- end }}
{{- if $root.Values.certificates.issuer.name }}
- {name: cairn-tls, secret: {secretName: {{ include "cairn.name" $root }}-agent-tls, defaultMode: 0440}}
{{- end }}
{{- end }}

{{/*
Templates for the pod of a game whose chart depends on this one. Each takes the context `.Subcharts.cairn`:

  securityContext: {{- include "cairn.sidecar.security" .Subcharts.cairn | nindent 8 }}
  initContainers: {{- include "cairn.sidecar" .Subcharts.cairn | nindent 8 }}
  containers:
    - name: game
      volumeMounts: {{- include "cairn.sidecar.mounts" .Subcharts.cairn | nindent 12 }}
  volumes: {{- include "cairn.sidecar.volumes" .Subcharts.cairn | nindent 8 }}

The game reads http://127.0.0.1:7600, the socket /run/cairn/cairn.sock or, through the SDK, /var/lib/cairn/state.
It starts after the agent and stops before it.
*/}}
{{- define "cairn.sidecar" -}}
{{- if semverCompare "<1.29.0-0" .Capabilities.KubeVersion.Version }}
{{- fail (printf "a sidecar requires Kubernetes 1.29 or newer, found %s: use agents.mode daemonset" .Capabilities.KubeVersion.Version) }}
{{- end }}
{{- include "cairn.secrets" . -}}
- {{ include "cairn.agent" (list . "0.0.0.0" "metadata.name" "/readyz") | nindent 2 | trim }}
  restartPolicy: Always
{{- end }}

{{- define "cairn.sidecar.security" -}}
{{ include "cairn.pod.security" . }}
{{- end }}

{{- define "cairn.sidecar.mounts" -}}
- {name: cairn-state, mountPath: /var/lib/cairn, readOnly: true}
- {name: cairn-run, mountPath: /run/cairn}
{{- end }}

{{- define "cairn.sidecar.volumes" -}}
{{ include "cairn.volumes" (list . "") }}
{{- end }}
