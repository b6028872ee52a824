{{- include "cairn.checks" . }}
{{- if eq .Values.agents.mode "daemonset" }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "cairn.name" . }}-agents
  labels: {{- include "cairn.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "cairn.selector" . | nindent 6 }}
      app.kubernetes.io/component: agent
  updateStrategy:
    rollingUpdate: {maxUnavailable: 10%}
  template:
    metadata: {{- include "cairn.pod.metadata" (list . "agent") | nindent 6 }}
    spec:
      # An agent waits up to 20 s for a controller, and then 10 s for a peer to take its events.
      terminationGracePeriodSeconds: 50
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- include "cairn.pod" (list . .Values.agents) | nindent 6 }}
      {{- if .Values.agents.sharedDirectory }}
      initContainers:
        # The kubelet creates the directory for root. This container mounts nothing else.
        - name: shared-directory
          {{- include "cairn.image" . | nindent 10 }}
          args: [__host-directory, --owner=65532, /run/cairn]
          resources: {{ toJson .Values.agents.resources }}
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [CHOWN, DAC_OVERRIDE]}
          volumeMounts:
            - {name: cairn-run, mountPath: /run/cairn}
      {{- end }}
      containers:
        - {{ include "cairn.agent" (list . "daemonset") | nindent 10 | trim }}
      volumes:
        {{- with .Values.agents.hostDirectory }}
        - {name: cairn-state, hostPath: {path: {{ . | quote }}, type: Directory}}
        {{- else }}
        - {name: cairn-state, emptyDir: {}}
        {{- end }}
        {{- with .Values.agents.sharedDirectory }}
        - {name: cairn-run, hostPath: {path: {{ . | quote }}, type: DirectoryOrCreate}}
        {{- else }}
        - {name: cairn-run, emptyDir: {}}
        {{- end }}
        {{- include "cairn.agent.secrets" (list . "daemonset") | nindent 8 }}
{{- end }}
