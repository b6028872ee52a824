{{- $allowed := toString .Values.allowBreaking }}
{{- if eq $allowed "true" }}
  {{- fail (printf "allowBreaking names the version that it allows, so that it cannot outlast its release: set allowBreaking=%s" .Chart.AppVersion) }}
{{- end }}
{{- $gates := dict }}
{{- range $name, $value := pick .Values "gates" "manual" "maxFailing" "maxRefused" "maxP99" "maxSlowdown" "minEvaluations" "minRequests" "noGameGates" "onStall" "progressDeadline" }}
  {{- /* A count of 0 is a value, so `if $value` would not do. */}}
  {{- if not (has (toJson $value) (list "null" "false" "[]" `""`)) }}
    {{- $_ := set $gates $name $value }}
  {{- end }}
{{- end }}
{{- $names := keys $gates | sortAlpha | join "," }}
{{- if and $gates (not .Values.steps) }}
  {{- fail (printf "%s needs steps: without steps, all nodes change at once" $names) }}
{{- end -}}
apiVersion: cairn.rules/v1
kind: RulesetRelease
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- /* A label value has at most 63 characters and ends with a letter or a digit. */}}
    app.kubernetes.io/name: {{ .Chart.Name | trunc 63 | trimAll "_" | quote }}
    app.kubernetes.io/instance: {{ .Release.Name | quote }}
    app.kubernetes.io/managed-by: {{ .Release.Service }}
  annotations:
    {{- /* A bridge of 0.11 recognizes `helm rollback` by the earlier number. */}}
    cairn.rules/helm-revision: {{ .Release.Revision | quote }}
  {{- if $gates }}
    {{- /* An outdated CRD prunes the gates but not this list, so the bridge notices the loss. */}}
    cairn.rules/gates: {{ $names | quote }}
  {{- end }}
spec:
  channel: {{ .Values.channel | quote }}
  version: {{ .Chart.AppVersion | quote }}
  {{- if eq $allowed .Chart.AppVersion }}
  allowBreaking: true
  {{- end }}
  {{- with .Values.steps }}
  rollout:
    steps: {{ toJson . }}
    bake: {{ $.Values.bake }}
    {{- range $name, $value := $gates }}
    {{ $name }}: {{ toJson $value }}
    {{- end }}
  {{- end }}
