{{/*
Fails if a secret or one of its keys is missing; `a|b` accepts either key. The check needs a cluster, so
`helm template` skips it, and the pods then wait for the secret and report that. Helm stores its releases in
secrets, so the installing user is allowed to list them.

Takes the chart's context, the secret's name, the value that names it, its required keys, and the files to suggest.
The hint lists files, never a directory: the key directory also holds root.key.
*/}}
{{- define "cairn.secret" -}}
{{- $root := index . 0 }}{{ $name := index . 1 }}{{ $setting := index . 2 }}{{ $keys := index . 3 }}
{{- $files := index . 4 | join "," | default "username,password" }}
{{- with lookup "v1" "Secret" $root.Release.Namespace "" }}
{{- $secret := dict }}
{{- range .items }}{{ if eq .metadata.name $name }}{{ $secret = . }}{{ end }}{{ end }}
{{- if not $secret }}
{{- fail (printf "%s names the secret %q, which does not exist in namespace %s: create it with `kubectl create secret generic %s --namespace %s --from-file %s`" $setting $name $root.Release.Namespace $name $root.Release.Namespace $files) }}
{{- end }}
{{- range $keys }}
{{- $found := false }}
{{- range splitList "|" . }}{{ if index ($secret.data | default dict) . }}{{ $found = true }}{{ end }}{{ end }}
{{- if not $found }}
{{- fail (printf "%s names the secret %q, which has no %s" $setting $name (replace "|" " or " .)) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Fails with a hint for the mistakes that the schema cannot express. */}}
{{- define "cairn.checks" -}}
{{- $etcd := .Values.etcd }}{{ $controllers := include "cairn.controllers" . }}
{{- if not (or $controllers $etcd.endpoints) }}
{{- if .Values.bridge.enabled }}
{{- fail "the bridge needs a controller, and this release has none: set bridge.enabled to false if agents.seeds leads to a fleet that has both, or else set etcd.endpoints or controllers.replicas" }}
{{- else if not .Values.agents.seeds }}
{{- fail "agents.seeds is missing: this release has no controllers, so set it to the Service of the release that has them, such as [cairn-controllers.cairn.svc:7601]" }}
{{- end }}
{{- end }}
{{- with and $controllers (lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-controllers" (include "cairn.name" .))) }}
{{- $wasEmbedded := toJson .spec.template | contains "CAIRN_EMBEDDED" }}
{{- if and $wasEmbedded $etcd.endpoints (ne $controllers "1") }}
{{- fail "new controllers would use etcd while the embedded one still runs: upgrade with controllers.replicas 1 first, then again without it" }}
{{- else if not (or $wasEmbedded $etcd.endpoints) }}
{{- fail "etcd.endpoints is missing, but this release's controllers use etcd: pass the values file that has it" }}
{{- else if and $etcd.endpoints $.Values.controllers.persistence.enabled (not .spec.volumeClaimTemplates) }}
{{- fail (printf "controllers.persistence.enabled is true, but these controllers have no volumes, and Kubernetes cannot add them to a StatefulSet: set it to false, or first run `kubectl delete statefulset/%s --namespace %s --cascade orphan`, which keeps the pods" .metadata.name .metadata.namespace) }}
{{- end }}
{{- end }}
{{- if and .Values.agents.sharedDirectory (eq .Values.agents.mode "sidecar") }}
{{- fail (printf "agents.sharedDirectory requires agents.mode daemonset, found %s" .Values.agents.mode) }}
{{- end }}
{{- with .Values.agents.health }}{{ if and .url .command }}
{{- fail "agents.health has both url and command: remove one of them" }}
{{- end }}{{ end }}
{{- $hasController := or $controllers .Values.bridge.enabled (include "cairn.agents.useEtcd" .) }}
{{- $keys := list "root.pub" "keys.list" }}
{{- if not .Values.certificates.issuer.name }}{{ $keys = append $keys "cluster.key" }}{{ end }}
{{- $suggested := list }}
{{- range $keys }}{{ $suggested = append $suggested (print "keys/" .) }}{{ end }}
{{- if $hasController }}{{ $suggested = append $suggested "keys/controller.key" }}{{ end }}
{{- include "cairn.secret" (list . .Values.trust.secret "trust.secret" $keys $suggested) }}
{{- if and $hasController $etcd.endpoints }}
{{- $files := list }}
{{- if hasPrefix "https:" (first $etcd.endpoints) }}{{ $files = append $files "ca.crt" }}{{ end }}
{{- if $etcd.clientCertificate }}{{ $files = concat $files (list "tls.crt" "tls.key") }}{{ end }}
{{- if and $files (not $etcd.secret) }}
{{- fail (printf "etcd.secret is missing: set it to the secret that contains %s for etcd" (join ", " $files)) }}
{{- end }}
{{- with $etcd.secret }}{{ include "cairn.secret" (list $ . "etcd.secret" $files $files) }}{{ end }}
{{- end }}
{{- if .Values.bridge.enabled }}
{{- $keys := list "bridge.key|operator.key" "bridge.policy|operator.key" }}
{{- include "cairn.secret" (list . .Values.bridge.secret "bridge.secret" $keys (list "bridge/bridge.key" "bridge/bridge.policy")) }}
{{- end }}
{{- end }}
