{{- if ne .Values.agents.mode "sidecar" }}
# The seed address for agents that join while etcd is unavailable.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "cairn.name" . }}-agents
  labels: {{- include "cairn.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "cairn.selector" . | nindent 4 }}
    cairn.rules/agent: "true"
  ports:
    - {name: gossip, port: 7601, protocol: TCP}
{{- end }}
