{{/* The rules of the controllers' NetworkPolicy. */}}
{{- define "cairn.networkPolicy" -}}
{{- $ports := concat (list 53 7601) .Values.networkPolicy.apiServerPorts .Values.networkPolicy.egressPorts }}
{{- if or .Values.controllers.webhooks .Values.controllers.gates }}{{ $ports = append $ports 443 }}{{ end }}
{{- range .Values.etcd.endpoints }}
{{- $url := urlParse . }}
{{- $port := regexFind "[0-9]+$" (regexFind ":[0-9]+$" $url.host) }}
{{- $ports = append $ports ($port | default (eq $url.scheme "https" | ternary "443" "80")) }}
{{- end -}}
policyTypes: [Ingress, Egress]
ingress:
  - ports:
      # Both require authentication: a cluster certificate for gossip, a token for the API.
      - {port: 7601, protocol: TCP}
      - {port: 7600, protocol: TCP}
      {{- if include "cairn.metrics" . }}
      - {port: {{ .Values.metrics.port }}, protocol: TCP}
      {{- end }}
egress:
  - ports:
      - {port: 53, protocol: UDP}
      {{- range toStrings $ports | uniq }}
      - {port: {{ . }}, protocol: TCP}
      {{- end }}
{{- end }}
