{{- include "cairn.checks" . }}
{{- if eq .Values.agents.mode "daemonset" }}
{{- $states := "/var/lib/cairn-agents" }}{{ $release := printf "%s.%s" .Release.Namespace .Release.Name }}
{{- /* The value may be as short as this, and completing it must not change the directory. */}}
{{- $fleet := .Values.fleet | default "" | trunc 12 }}
{{- $state := .Values.agents.hostDirectory }}{{ $shared := .Values.agents.sharedDirectory }}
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
      {{- if or $shared (not $state) }}
      initContainers:
        # The kubelet creates host directories for root.
        - name: host-directories
          {{- include "cairn.image" . | nindent 10 }}
          args:
            - __host-directory
            - --owner=65532
            {{- if not $state }}
            - --release={{ $states }}/{{ $release }}
            - --trust=/etc/cairn/trust
            {{- with $fleet }}
            - --fleet={{ . }}
            {{- end }}
            {{- end }}
            {{- if $shared }}
            - /run/cairn
            {{- end }}
          resources: {{ toJson .Values.agents.resources }}
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [CHOWN, DAC_OVERRIDE]}
          volumeMounts:
            - {name: cairn-run, mountPath: /run/cairn}
            {{- if not $state }}
            - {name: cairn-states, mountPath: {{ $states }}}
            - {name: cairn-trust, mountPath: /etc/cairn/trust, readOnly: true}
            {{- end }}
      {{- end }}
      containers:
        - {{ include "cairn.agent" (list . "daemonset") | nindent 10 | trim }}
      volumes:
        {{- if not $state }}
        - {name: cairn-state, hostPath: {path: {{ $states }}/{{ $fleet | default $release }}, type: DirectoryOrCreate}}
        - {name: cairn-states, hostPath: {path: {{ $states }}, type: DirectoryOrCreate}}
        {{- else if eq $state "none" }}
        - {name: cairn-state, emptyDir: {}}
        {{- else }}
        - {name: cairn-state, hostPath: {path: {{ $state | quote }}, type: Directory}}
        {{- end }}
        {{- with $shared }}
        - {name: cairn-run, hostPath: {path: {{ . | quote }}, type: DirectoryOrCreate}}
        {{- else }}
        - {name: cairn-run, emptyDir: {}}
        {{- end }}
        {{- include "cairn.agent.secrets" (list . "daemonset") | nindent 8 }}
{{- end }}
