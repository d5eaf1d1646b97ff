{{/* Names and fragments that several templates share. */}}

{{/* The ids of each role, as YAML. */}}
{{- define "flotilla.ids" -}}
{{- $single := eq .Values.mode "single" -}}
manager: {{ seq 101 (ternary 1 .Values.managers.replicas $single | add 100 | int) | splitList " " | toJson }}
broker: {{ seq 1 (ternary 1 .Values.brokers.replicas $single | int) | splitList " " | toJson }}
{{- end }}

{{/*
The ids that each role can ever have, as YAML. Pods use these ids, because a pod that depended on brokers.replicas would
be replaced whenever a broker is added. The managers cannot change, and their ids begin at 101.
*/}}
{{- define "flotilla.possibleIds" -}}
{{- $ids := include "flotilla.ids" . | fromYaml -}}
{{- if eq .Values.mode "cluster" }}{{ $_ := seq 1 100 | splitList " " | set $ids "broker" }}{{ end -}}
{{ toYaml $ids }}
{{- end }}

{{- define "flotilla.image" -}}
{{- $repository := .Values.image.repository -}}
{{- with (.Values.global | default dict).imageRegistry -}}
  {{- $repository = regexReplaceAll "^(localhost|[^/]*[.:][^/]*)/" $repository "" | printf "%s/%s" . -}}
{{- end -}}
{{ $repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* The labels of every object. */}}
{{- define "flotilla.labels" -}}
{ app.kubernetes.io/name: flotilla, app.kubernetes.io/instance: {{ quote .Release.Name }} }
{{- end }}

{{/*
Whether the Job `roll` runs. Like all templates for new values, this one also works without the value, because
`helm upgrade --reuse-values` takes the defaults from the previous chart.
*/}}
{{- define "flotilla.rolls" -}}
{{- if and (eq .Values.mode "cluster") (dig "automatic" true (.Values.updates | default dict)) }}true{{ end -}}
{{- end }}

{{/* The bytes of a size such as 1.5Gi. */}}
{{- define "flotilla.bytes" -}}
{{- $bytes := regexFind "^[0-9.]+" . | float64 -}}
{{- range get (dict "k" 1 "K" 1 "M" 2 "G" 3 "T" 4 "P" 5) (regexFind "[kKMGTP]" .) | int | until -}}
  {{- $bytes = mulf $bytes (hasSuffix "i" $ | ternary 1024 1000) -}}
{{- end -}}
{{ int64 $bytes }}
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

{{/* The secret or the config map with the trusted certificates, and their key. As YAML. */}}
{{- define "flotilla.authority" -}}
{{- $bundle := .Values.tls.certManager.trustBundle | default dict -}}
{{- if $bundle.name -}}
{{ $bundle.kind | default "ConfigMap" | untitle }}: { name: {{ quote $bundle.name }}, key: {{ $bundle.key | default "ca.crt" | quote }} }
{{- else if .Values.tls.certManager.issuerRef -}}
secret: { name: node-1-tls, key: ca.crt }
{{- else -}}
secret: { name: {{ quote .Values.tls.secret }}, key: ca.pem }
{{- end -}}
{{- end }}

{{/* The same file as a source of a projected volume. */}}
{{- define "flotilla.authoritySource" -}}
{{- range $kind, $file := include "flotilla.authority" . | fromYaml -}}
- {{ $kind }}:
    name: {{ quote $file.name }}
    items: [{ key: {{ quote $file.key }}, path: ca.pem }]
{{- end }}
{{- end }}

{{/* The volume of a client, which needs no key. */}}
{{- define "flotilla.authorityVolume" -}}
- name: authority
  projected:
    sources:
      {{- include "flotilla.authoritySource" . | nindent 6 }}
{{- end }}

{{/* The variables with which a client logs in. Takes the name of the secret, which the pod mounts at /login. */}}
{{- define "flotilla.loginEnv" -}}
- name: FLOTILLA_USER
  valueFrom:
    secretKeyRef: { name: {{ quote . }}, key: username }
- { name: FLOTILLA_PASSWORD_FILE, value: /login/password }
{{- end }}

{{/* The labels and annotations of a pod. Takes `root`, and the pod's own `labels` and `annotations`. */}}
{{- define "flotilla.podMetadata" -}}
{{- $chosen := dig "metadata" dict (.root.Values.podTemplate | default dict) | default dict -}}
{{- $own := omit . "root" -}}
{{- $common := dict "labels" (include "flotilla.labels" .root | fromYaml) -}}
{{ mergeOverwrite $common (deepCopy $chosen) $own | toYaml }}
{{- end }}

{{/* The value podTemplate.spec over the chart's defaults. Takes `root`, and the pod's own fields, which come last. */}}
{{- define "flotilla.podSpec" -}}
{{- $values := .root.Values -}}
{{- $spec := dict "automountServiceAccountToken" false -}}

{{- $secrets := $values.image.pullSecrets | default list -}}
{{- range ($values.global | default dict).imagePullSecrets -}}
  {{- $secrets = kindIs "string" . | ternary (dict "name" .) . | append $secrets -}}
{{- end -}}
{{- with $secrets }}{{ $_ := set $spec "imagePullSecrets" (uniq .) }}{{ end -}}

{{- $template := $values.podTemplate | default dict -}}
{{- $spec = mergeOverwrite $spec (deepCopy ($template.spec | default dict)) -}}

{{- /* With --reuse-values from a chart without podTemplate, the default of values.yaml is missing. */ -}}
{{- if not (hasKey $spec "securityContext") -}}
  {{- $_ := set $spec "securityContext" (dict "runAsNonRoot" true "fsGroup" 900 "fsGroupChangePolicy" "OnRootMismatch"
    "seccompProfile" (dict "type" "RuntimeDefault")) -}}
{{- end -}}

{{- range $field, $value := omit . "root" -}}
  {{- if $value }}{{ $_ := set $spec $field $value }}{{ end -}}
{{- end -}}
{{ toYaml $spec }}
{{- end }}

{{- define "flotilla.containerDefaults" -}}
image: {{ include "flotilla.image" . }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}
