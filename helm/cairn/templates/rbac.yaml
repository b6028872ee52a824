{{- if .Values.bridge.enabled }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "cairn.name" . }}-bridge
  labels: {{- include "cairn.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "cairn.name" . }}-bridge
  labels: {{- include "cairn.labels" . | nindent 4 }}
rules:
  - {apiGroups: [cairn.rules], resources: [rulesetreleases], verbs: [get, list, watch]}
  - {apiGroups: [cairn.rules], resources: [rulesetreleases/status], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "cairn.name" . }}-bridge
  labels: {{- include "cairn.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "cairn.name" . }}-bridge}
subjects:
  - {kind: ServiceAccount, name: {{ include "cairn.name" . }}-bridge, namespace: {{ .Release.Namespace | quote }}}
{{- end }}
