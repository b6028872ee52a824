{{- /*
The controllers: pods with an agent that has a coordinator, and with the bridge beside it. In a release without
controllers the bridge still needs such an agent, and the same pods form the Deployment NAME-bridge.
*/}}
{{- $controllers := include "cairn.controllers" . }}
{{- if or $controllers .Values.bridge.enabled }}
{{- $component := empty $controllers | ternary "bridge" "controller" }}
{{- $name := printf "%s-%s" (include "cairn.name" .) (empty $controllers | ternary "bridge" "controllers") }}
{{- $replicas := $controllers | default .Values.bridge.replicas | int }}
{{- $selector := printf "%s\napp.kubernetes.io/component: %s" (include "cairn.selector" .) $component }}
{{- $persistence := .Values.controllers.persistence }}
{{- $hasVolume := and $controllers (or $persistence.enabled (empty .Values.etcd.endpoints)) }}
apiVersion: apps/v1
kind: {{ empty $controllers | ternary "Deployment" "StatefulSet" }}
metadata:
  name: {{ $name }}
  labels: {{- include "cairn.labels" . | nindent 4 }}
spec:
  replicas: {{ $replicas }}
  {{- if $controllers }}
  serviceName: {{ $name }}
  podManagementPolicy: Parallel
  {{- if and (gt $replicas 1) (semverCompare ">=1.23.0-0" .Capabilities.KubeVersion.Version) }}
  # A new pod synchronizes with its peers before the next one is replaced.
  minReadySeconds: 5
  {{- end }}
  {{- end }}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata: {{- include "cairn.pod.metadata" (list . $component) | nindent 6 }}
    spec:
      {{- if .Values.bridge.enabled }}
      serviceAccountName: {{ include "cairn.name" . }}-bridge
      {{- end }}
      {{- include "cairn.pod" (list . .Values.controllers) | nindent 6 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- $selector | nindent 14 }}
      containers:
        - {{ include "cairn.agent" (list . "controller") | nindent 10 | trim }}
        {{- if .Values.bridge.enabled }}
        - name: bridge
          {{- include "cairn.image" . | nindent 10 }}
          args: [bridge]
          {{- include "cairn.env" (list . (include "cairn.bridge.env" .) "controller") | nindent 10 }}
          resources: {{ toJson .Values.bridge.resources }}
          securityContext: {{- include "cairn.container.security" . | nindent 12 }}
          volumeMounts:
            - {name: bridge-keys, mountPath: /etc/cairn/keys, readOnly: true}
            - {name: bridge-account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
        {{- end }}
      volumes:
        {{- if not $hasVolume }}
        - {name: cairn-state, emptyDir: {}}
        {{- end }}
        - {name: cairn-run, emptyDir: {}}
        {{- include "cairn.agent.secrets" (list . "controller") | nindent 8 }}
        {{- if .Values.bridge.enabled }}
        - {name: bridge-keys, secret: {secretName: {{ .Values.bridge.secret | quote }}, defaultMode: 0440}}
        # The standard service account files, mounted in the bridge container only.
        - name: bridge-account
          projected:
            defaultMode: 0440
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3607}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
        {{- end }}
  {{- if $hasVolume }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: cairn-state}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ $persistence.size | quote }}}}
        {{- with $persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
  {{- end }}
{{- if and (gt $replicas 1) (.Capabilities.APIVersions.Has "policy/v1") }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "cairn.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
# Covers only these pods. DaemonSet agents use the host network, where network policies do not apply, and
# the policy for a game's pod belongs in the game's chart.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "cairn.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- $selector | nindent 6 }}
  {{- include "cairn.networkPolicy" . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "cairn.bridge.env" -}}
- {name: CAIRN_ADDR, value: "http://127.0.0.1:7600"}
- {name: CAIRN_KEYS, value: /etc/cairn/keys}
- {name: RUST_LOG, value: {{ .Values.agents.log | default "info" | quote }}}
{{- end }}
