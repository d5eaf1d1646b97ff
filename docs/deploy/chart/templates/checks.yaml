{{- /* Refuses the mistakes that values.schema.json cannot express. Renders nothing. */ -}}
{{- $ids := include "flotilla.ids" . | fromYaml }}
{{- $tls := .Values.tls }}

{{- if and (eq .Values.mode "cluster") (lt (len $ids.broker) 3) }}
  {{- fail "brokers.replicas must be at least 3. For one node, set mode=single" }}
{{- end }}

{{- $reserved := list "id" "role" "managers" "data" "host" "certs" "insecure-listen" "token-file" "kafka" "listen"
  "http" "manager-listen" "manager-http" "broker-http" "advertise" "advertise-peer" "outside" "outside-brokers" "rack"
  "bucket" "bucket-keys" }}
{{- range $key, $value := .Values.settings }}
  {{- /* Helm reads numbers as floats, which round integers from 2^53 on. */}}
  {{- if and (kindIs "float64" $value) (ge (maxf $value (mulf $value -1)) 9007199254740992.0) }}
    {{- fail (printf "settings.%s is too large for a number in Helm's values: put the number in quotes" $key) }}
  {{- end }}
  {{- if has $key $reserved }}
    {{- fail (printf "settings.%s is controlled by the chart: remove the key, and see `helm show values`" $key) }}
  {{- end }}
{{- end }}

{{- with $tls.certManager.issuerRef }}
  {{- $_ := required "tls.certManager.issuerRef needs a name" .name }}
  {{- if not $tls.enabled }}
    {{- fail "tls.certManager.issuerRef needs tls.enabled=true" }}
  {{- end }}
{{- end }}

{{- if and ($tls.certManager.trustBundle | default dict).name (not $tls.certManager.issuerRef) }}
  {{- fail "tls.certManager.trustBundle needs tls.certManager.issuerRef. Otherwise, put all CAs into ca.pem" }}
{{- end }}

{{- $template := .Values.podTemplate | default dict }}
{{- range $field, $_ := pick ($template.spec | default dict) "containers" "initContainers" "volumes" }}
  {{- fail (printf "podTemplate.spec.%s is controlled by the chart: see the sections brokers and managers" $field) }}
{{- end }}
{{- if hasKey (dig "metadata" "labels" dict $template | default dict) "app" }}
  {{- fail "podTemplate.metadata.labels.app is controlled by the chart, whose services select pods by that label" }}
{{- end }}

{{- with .Values.outside.addresses }}
  {{- if lt (len .) (len $ids.broker) }}
    {{- fail (printf "outside.addresses needs one address for each broker: %d, not %d" (len $ids.broker) (len .)) }}
  {{- end }}

  {{- $ports := list }}
  {{- range . }}
    {{- $port := splitList ":" . | last | atoi }}
    {{- if or (not (regexMatch "^[A-Za-z0-9.-]+:[1-9][0-9]*$" .)) (gt $port 65535) }}
      {{- fail (printf "outside.addresses: %q is not HOST:PORT with a host name or an IPv4 address" .) }}
    {{- end }}
    {{- if and (eq $.Values.outside.serviceType "NodePort") (has $port $ports) }}
      {{- fail (printf "outside.addresses repeats the port %d, but each broker needs its own node port" $port) }}
    {{- end }}
    {{- $ports = append $ports $port }}
  {{- end }}
{{- end }}

{{- include "flotilla.checkListeners" . }}

{{- if and .Values.bucket.keysSecret (not .Values.bucket.url) }}
  {{- fail "bucket.keysSecret needs bucket.url" }}
{{- end }}

{{- $labelsZones := .Values.zones.featureGate | ternary ">=1.34.0-0" ">=1.35.0-0" }}
{{- if and .Values.zones.racks (not (semverCompare $labelsZones .Capabilities.KubeVersion.Version)) }}
  {{- fail "zones.racks needs Kubernetes 1.35, or 1.34 with PodTopologyLabelsAdmission and zones.featureGate=true" }}
{{- end }}

{{- if ne (empty .Values.recover.pods) (empty .Values.recover.command) }}
  {{- fail "set both recover.pods and recover.command" }}
{{- end }}

{{- /* The remaining checks read the cluster, so `helm template` skips them. */}}
{{- with lookup "v1" "ConfigMap" .Release.Namespace "flotilla" }}
  {{- if not (get .data "flotilla.toml" | contains (include "flotilla.managers" $)) }}
    {{- fail "mode and managers.replicas cannot change after the installation: set their previous values" }}
  {{- end }}
{{- end }}

{{- range $role := list "manager" "broker" }}
  {{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace $role }}
    {{- $present := (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
    {{- if ne (include "flotilla.bytes" $present) (include "flotilla.bytes" (get $.Values (printf "%ss" $role)).storage) }}
      {{- fail (printf "%ss.storage is %s in the running StatefulSet: see \"Grow a volume\" in the guide" $role $present) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if and $tls.enabled (not $tls.certManager.issuerRef) }}
  {{- with $secret := lookup "v1" "Secret" .Release.Namespace $tls.secret }}
    {{- range $file, $_ := $secret.data }}
      {{- if hasSuffix "ca.key" $file }}
        {{- fail (printf "the secret %s contains the CA's key %s, with which anyone can pose as any node or user: %s"
          $tls.secret $file "move the file out of the folder, and replace the secret") }}
      {{- end }}
    {{- end }}

    {{- $files := list "ca.pem" }}
    {{- range concat $ids.manager $ids.broker }}
      {{- $files = concat $files (list (printf "node-%s.pem" .) (printf "node-%s.key" .)) }}
    {{- end }}

    {{- range $files }}
      {{- if not (hasKey ($secret.data | default dict) .) }}
        {{- fail (printf "the secret %s lacks %s: create the file with `flotilla certs`, and add it" $tls.secret .) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
