{{- /* Requests a certificate for each node from cert-manager. */ -}}
{{- if .Values.tls.certManager.issuerRef }}
{{- $domain := printf "%s.svc" .Release.Namespace }}
{{- range $role, $ids := include "flotilla.ids" . | fromYaml }}
{{- range $index, $id := $ids }}
{{- $names := list (printf "node-%s.flotilla.internal" $id) "localhost" $role (printf "%s.%s" $role $domain) }}
{{- $names = printf "%s.%s.%s" $role $domain $.Values.clusterDomain | append $names }}
{{- $addresses := list "127.0.0.1" }}

{{- if eq $role "broker" }}
  {{- $names = printf "broker-%s.%s" $id $domain | append $names }}
{{- else if eq $.Values.mode "single" }}
  {{- $names = printf "broker-1.%s" $domain | append $names }}
{{- else }}
  {{- $names = printf "manager-%s.manager" $id | append $names }}
{{- end }}

{{- $hosts := list }}
{{- if and (eq $role "broker") (lt $index (len $.Values.outside.addresses)) }}
  {{- $hosts = index $.Values.outside.addresses $index | splitList ":" | first | append $hosts }}
{{- end }}
{{- range $listener := eq $role "broker" | ternary $.Values.listeners dict }}
  {{- if and (dig "tls" true $listener) (not $listener.certSecret) }}
    {{- $hosts = include "flotilla.advertisedHost" (dict "root" $ "listener" $listener "id" $id) | append $hosts }}
  {{- end }}
{{- end }}

{{- range compact $hosts }}
  {{- if regexMatch "^[0-9.]+$|:" . }}
    {{- $addresses = append $addresses . }}
  {{- else }}
    {{- $names = append $names . }}
  {{- end }}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: node-{{ $id }}
  labels: {{ include "flotilla.labels" $ }}
spec:
  secretName: node-{{ $id }}-tls
  issuerRef: {{ toJson $.Values.tls.certManager.issuerRef }}
  duration: {{ $.Values.tls.certManager.duration }}
  commonName: {{ first $names }}
  dnsNames: {{ uniq $names | toJson }}
  ipAddresses: {{ uniq $addresses | toJson }}
  usages: [digital signature, server auth, client auth]
  privateKey: { algorithm: ECDSA, size: 256, encoding: PKCS8 }
{{- end }}
{{- end }}
{{- end }}
