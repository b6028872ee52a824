{{/* Labels common to all objects. */}}
{{- define "cairn.labels" -}}
{{ include "cairn.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "cairn.selector" -}}
app.kubernetes.io/name: cairn
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Derived from the release name only, so that no override can make two releases collide. */}}
{{- define "cairn.name" -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- end }}

{{- define "cairn.image" -}}
{{- $image := printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) -}}
image: {{ compact (list $image .Values.image.digest) | join "@" | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/* The number of controllers in this release; empty if there are none. */}}
{{- define "cairn.controllers" -}}
{{- $replicas := .Values.controllers.replicas }}
{{- if kindIs "invalid" $replicas }}
{{- if and (not .Chart.IsRoot) (eq .Values.agents.mode "sidecar") }}
{{- else if .Values.etcd.endpoints }}3
{{- /* An embedded controller must be its fleet's only one, and seeds lead to an existing fleet. */}}
{{- else if not .Values.agents.seeds }}1{{ end }}
{{- else if and (gt (int $replicas) 1) (empty .Values.etcd.endpoints) }}
{{- fail (printf "controllers.replicas is %v, but without etcd there is one embedded controller: set etcd.endpoints, or remove controllers.replicas" $replicas) }}
{{- else if $replicas }}{{ $replicas }}{{ end }}
{{- end }}

{{/* Whether this release's DaemonSet or sidecars are controllers themselves, for lack of others to join. */}}
{{- define "cairn.agents.useEtcd" -}}
{{- if not (or (include "cairn.controllers" .) .Values.agents.seeds) }}true{{ end }}
{{- end }}

{{- define "cairn.metrics" -}}
{{- if or .Values.metrics.enabled .Values.metrics.podMonitor.enabled }}true{{ end }}
{{- end }}

{{/* A pod's labels and annotations. Takes the chart's context and the component. */}}
{{- define "cairn.pod.metadata" -}}
{{- $root := index . 0 }}
{{- $labels := include "cairn.selector" $root | fromYaml }}
{{- $_ := set $labels "app.kubernetes.io/component" (index . 1) }}
{{- $_ := set $labels "cairn.rules/agent" "true" -}}
labels: {{- merge $labels (include "cairn.sidecar.labels" $root | fromYaml) | toYaml | nindent 2 }}
{{- with $root.Values.podAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The fields that all of the chart's pods share. Takes the chart's context and the component's values. */}}
{{- define "cairn.pod" -}}
{{- $root := index . 0 }}{{ $component := index . 1 -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- include "cairn.sidecar.security" $root | nindent 2 }}
{{- with include "cairn.sidecar.pod" $root }}
{{ . }}
{{- end }}
{{- range $field := list "nodeSelector" "tolerations" }}
{{- with index $component $field }}
{{ $field }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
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
A container's `env`. Takes the chart's context, the chart's own variables as YAML, and the agent's place. A variable in
the value `env` replaces the chart's, because server-side apply rejects a name that occurs twice. A controller's pod has
no game, so it gets none of the variables that would make it a canary or probe one.
*/}}
{{- define "cairn.env" -}}
{{- $extra := list }}{{ $replaced := dict }}{{ $hasGames := ne (last .) "controller" }}
{{- range (index . 0).Values.env }}
{{- if or $hasGames (not (regexMatch "^CAIRN_(FILES|CHECK_FILES|ON_ACTIVATE|REWRITTEN_FILES|BUSY_EXIT_CODE|INSTANCES|SECRETS|NO_GAMES|HEALTH_.*)$" .name)) }}
{{- $extra = append $extra . }}
{{- end }}
{{- end }}
{{- range $extra }}{{ $_ := set $replaced .name true }}{{ end -}}
env:
{{- range index . 1 | fromYamlArray }}{{ if not (hasKey $replaced .name) }}
  - {{ toJson . }}
{{- end }}{{ end }}
{{- range $extra }}
  - {{ toJson . }}
{{- end }}
{{- end }}
