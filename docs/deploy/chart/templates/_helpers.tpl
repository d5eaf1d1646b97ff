{{/* Names and fragments that several templates share. */}}

{{/* The ids of each role, as YAML. */}}
{{- define "flotilla.ids" -}}
{{- $single := eq .Values.mode "single" -}}
manager: {{ seq 101 (ternary 1 .Values.managers.replicas $single | add 100 | int) | splitList " " | toJson }}
broker: {{ seq 1 (ternary 1 .Values.brokers.replicas $single | int) | splitList " " | toJson }}
{{- end }}

{{- define "flotilla.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* The line of the config file that lists the managers. */}}
{{- define "flotilla.managers" -}}
{{- $entries := list -}}
{{- range (include "flotilla.ids" . | fromYaml).manager -}}
  {{- $host := eq $.Values.mode "single" | ternary "127.0.0.1" (printf "manager-%s.manager" .) -}}
  {{- $entries = printf "%s=%s" . $host | quote | append $entries -}}
{{- end -}}
managers = [{{ join ", " $entries }}]
{{- end }}

{{- define "flotilla.config" -}}
{{ include "flotilla.managers" . }}
data = "/data"
{{- if .Values.tls.enabled }}
certs = "/certs"
{{- else }}
insecure-listen = true
{{- end }}
{{- if eq .Values.mode "cluster" }}
token-file = "/token/admin-token"
{{- end }}
{{- range $key, $value := .Values.settings }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}

{{/* The secret and the key that contain the certificate of the CA, as YAML. */}}
{{- define "flotilla.authority" -}}
{{- if .Values.tls.certManager.issuerRef -}}
{ name: node-1-tls, key: ca.crt }
{{- else -}}
{ name: {{ quote .Values.tls.secret }}, key: ca.pem }
{{- end -}}
{{- end }}

{{/* The volume of a client, which needs no key. */}}
{{- define "flotilla.authorityVolume" -}}
{{- $authority := include "flotilla.authority" . | fromYaml -}}
- name: authority
  secret:
    secretName: {{ quote $authority.name }}
    items: [{ key: {{ $authority.key }}, path: ca.pem }]
{{- end }}

{{- define "flotilla.podDefaults" -}}
automountServiceAccountToken: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
securityContext:
  runAsNonRoot: true
  fsGroup: 900
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{- define "flotilla.containerDefaults" -}}
image: {{ include "flotilla.image" . }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}
