{{- if and .Values.networkPolicy.enabled .Values.bridge.enabled }}
# Covers only the bridge's pods. DaemonSet agents use the host network, where network policies do not apply, and
# the policy for a game's pod belongs in the game's chart.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "cairn.name" . }}-bridge
  labels: {{- include "cairn.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "cairn.selector" . | nindent 6 }}
      app.kubernetes.io/component: bridge
  policyTypes: [Ingress, Egress]
  ingress:
    # Both ports require authentication: a cluster certificate for gossip, a token for the API.
    - ports: [{port: 7601, protocol: TCP}, {port: 7600, protocol: TCP}]
  egress:
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    - ports: [{port: 7601, protocol: TCP}]
    - ports:
        {{- range .Values.etcd.endpoints }}
        {{- $url := urlParse . }}
        {{- $port := regexFind "[0-9]+$" (regexFind ":[0-9]+$" $url.host) }}
        - port: {{ $port | default (eq $url.scheme "https" | ternary "443" "80") }}
          protocol: TCP
        {{- end }}
    - ports:
        {{- range .Values.networkPolicy.apiServerPorts }}
        - port: {{ . }}
          protocol: TCP
        {{- end }}
{{- end }}
