apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {app: {{ .Release.Name }}}
  template:
    metadata:
      labels: {app: {{ .Release.Name }}}
    spec:
      securityContext: {{- include "cairn.sidecar.security" .Subcharts.cairn | nindent 8 }}
      initContainers: {{- include "cairn.sidecar" .Subcharts.cairn | nindent 8 }}
      containers:
        - name: game
          image: {{ required "image is missing: set it to the game's image" .Values.image }}
          resources: {{ toJson .Values.resources }}
          volumeMounts: {{- include "cairn.sidecar.mounts" .Subcharts.cairn | nindent 12 }}
      volumes: {{- include "cairn.sidecar.volumes" .Subcharts.cairn | nindent 8 }}
