{{- if .Values.bridge.enabled }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "cairn.name" . }}-bridge
  labels: {{- include "cairn.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.bridge.replicas }}
  selector:
    matchLabels:
      {{- include "cairn.selector" . | nindent 6 }}
      app.kubernetes.io/component: bridge
  template:
    metadata:
      labels:
        {{- include "cairn.selector" . | nindent 8 }}
        app.kubernetes.io/component: bridge
        cairn.rules/agent: "true"
    spec:
      serviceAccountName: {{ include "cairn.name" . }}-bridge
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      securityContext: {{- include "cairn.pod.security" . | nindent 8 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "cairn.selector" . | nindent 14 }}
              app.kubernetes.io/component: bridge
      containers:
        - name: bridge
          image: {{ include "cairn.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [bridge]
          env:
            - {name: CAIRN_ADDR, value: "http://127.0.0.1:7600"}
            - {name: CAIRN_KEYS, value: /etc/cairn/keys}
            - {name: RUST_LOG, value: {{ .Values.agents.log | default "info" | quote }}}
          resources: {{ toJson .Values.bridge.resources }}
          securityContext: {{- include "cairn.container.security" . | nindent 12 }}
          volumeMounts:
            - {name: bridge-keys, mountPath: /etc/cairn/keys, readOnly: true}
            - {name: bridge-account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
        # The bridge's own agent. Its readiness needs no live version, because it also deploys the first one.
        - {{ include "cairn.agent" (list . "0.0.0.0" "metadata.name" "/livez" "no-games") | nindent 10 | trim }}
      volumes:
        {{- include "cairn.volumes" (list . "") | nindent 8 }}
        - {name: bridge-keys, secret: {secretName: {{ .Values.bridge.secret }}, defaultMode: 0440}}
        # The standard service account files, mounted in the bridge container only.
        - name: bridge-account
          projected:
            defaultMode: 0440
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3607}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
---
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
  - {kind: ServiceAccount, name: {{ include "cairn.name" . }}-bridge, namespace: {{ .Release.Namespace }}}
{{- if and (gt (int .Values.bridge.replicas) 1) (.Capabilities.APIVersions.Has "policy/v1") }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "cairn.name" . }}-bridge
  labels: {{- include "cairn.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "cairn.selector" . | nindent 6 }}
      app.kubernetes.io/component: bridge
{{- end }}
{{- end }}
