{{- $cairn := .Subcharts.cairn }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name | quote }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {app: {{ .Release.Name | quote }}}
  template:
    metadata:
      labels: {{- merge (dict "app" .Release.Name) (include "cairn.sidecar.labels" $cairn | fromYaml) | toYaml | nindent 8 }}
      {{- with $cairn.Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- with include "cairn.sidecar.pod" $cairn }}{{ . | nindent 6 }}{{ end }}
      {{- if .Values.shareProcessNamespace }}
      shareProcessNamespace: true
      {{- end }}
      securityContext: {{- include "cairn.sidecar.security" $cairn | nindent 8 }}
      initContainers: {{- include "cairn.sidecar" $cairn | nindent 8 }}
      containers:
        - name: game
          image: {{ required "image is missing: set it to the game's image" .Values.image | quote }}
          env:
            # The game runs as the agent's user, so the SDK can load machine code from the state directory.
            - {name: CAIRN_GAMES, value: /var/lib/cairn/state}
            - {name: CAIRN_SOCKET, value: /run/cairn/cairn.sock}
          resources: {{ toJson .Values.resources }}
          securityContext: {{ toJson .Values.securityContext }}
          volumeMounts: {{- include "cairn.sidecar.mounts" $cairn | nindent 12 }}
      volumes: {{- include "cairn.sidecar.volumes" $cairn | nindent 8 }}
