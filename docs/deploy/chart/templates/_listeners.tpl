{{/*
Refuses the listeners with which a broker would not start, or with which clients would reach only one broker. Otherwise,
the Job `roll` would stop a broker before anyone sees the error. `.ci/package chart` compares these rules with
`flotilla config check`.
*/}}
{{- define "flotilla.checkListeners" -}}
{{- $taken := list 7001 7101 8001 8101 9092 }}
{{- if .Values.outside.addresses }}
  {{- $taken = append $taken 9094 }}
{{- end }}

{{- range $name, $listener := .Values.listeners }}
  {{- $port := int $listener.port }}
  {{- if or (eq $name "kafka") (and (eq $name "outside") (not (empty $.Values.outside.addresses))) }}
    {{- if or $port $listener.advertise }}
      {{- fail (printf "listeners.%s has its addresses from the chart: remove port and advertise" $name) }}
    {{- end }}
  {{- else if and (eq $name "outside") (not $port) }}
    {{- fail "listeners.outside configures the listener of outside.addresses, which is empty: set outside.addresses" }}
  {{- else if or (not $port) (has $port $taken) }}
    {{- fail (printf "listeners.%s needs a port that is not in %v" $name $taken) }}
  {{- else }}
    {{- $taken = append $taken $port }}
  {{- end }}

  {{- $checked := dict "root" $ "name" $name "listener" $listener }}
  {{- if eq $name "kafka" }}
    {{- include "flotilla.checkKafkaListener" $checked }}
  {{- end }}
  {{- include "flotilla.checkListenerTls" $checked }}
  {{- include "flotilla.checkListenerSecrets" $checked }}
  {{- include "flotilla.checkAdvertise" $checked }}
{{- end }}
{{- end }}

{{/* Brokers connect to each other on the listener `kafka`, and log in with their own certificates. */}}
{{- define "flotilla.checkKafkaListener" -}}
{{- $values := .root.Values }}
{{- $login := .listener.login | default "" }}
{{- if or .listener.certSecret .listener.clientCaSecret (eq $login "certificate") }}
  {{- fail (print "listeners.kafka takes no certSecret, clientCaSecret or login=certificate, because other brokers "
    "connect to this listener with their own certificates: add another listener") }}
{{- end }}

{{- $plainKafka := get ($values.settings | default dict) "plain-kafka" | toString | trim | lower }}
{{- $isPlain := has $plainKafka (list "true" "yes" "on" "1") }}
{{- $hasTls := dig "tls" (and $values.tls.enabled (not $isPlain)) .listener }}
{{- if and (eq $login "required") (not $hasTls) }}
  {{- fail "listeners.kafka.login=required needs TLS, or other brokers cannot log in: add another listener" }}
{{- end }}
{{- end }}

{{- define "flotilla.checkListenerTls" -}}
{{- $listener := .listener }}
{{- if and (eq ($listener.login | default "") "certificate") (not $listener.clientCaSecret) }}
  {{- fail (printf "listeners.%s.login=certificate needs clientCaSecret" .name) }}
{{- end }}

{{- if and (not (dig "tls" true $listener)) (or $listener.certSecret $listener.clientCaSecret) }}
  {{- fail (printf "listeners.%s has tls=false: remove certSecret and clientCaSecret, or turn TLS on" .name) }}
{{- end }}

{{- if and (or $listener.tls $listener.clientCaSecret) (not (or $listener.certSecret .root.Values.tls.enabled)) }}
  {{- $remedy := eq .name "kafka" | ternary "tls.enabled=true" "certSecret, or tls.enabled=true" }}
  {{- fail (printf "listeners.%s uses TLS, but has no certificate: set %s" .name $remedy) }}
{{- end }}
{{- end }}

{{/* A secret that does not exist passes, because cert-manager or a parent chart may still create it. */}}
{{- define "flotilla.checkListenerSecrets" -}}
{{- range $key, $value := dict "tls.crt" "certSecret" "tls.key" "certSecret" "ca.crt" "clientCaSecret" }}
  {{- with $name := get $.listener $value }}
    {{- $secret := lookup "v1" "Secret" $.root.Release.Namespace $name }}
    {{- if and $secret (not (hasKey ($secret.data | default dict) $key)) }}
      {{- fail (printf "listeners.%s.%s: the secret %s lacks the key %s" $.name $value $name $key) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The value of `advertise` as HOST or HOST:PORT, as the broker reads it. */}}
{{- define "flotilla.advertisedAddress" -}}
{{- $address := regexReplaceAll `(?i)^(https?|tcp|kafka|(sasl_)?(plaintext|ssl))://|/+$` (trim .) "" }}

{{- /* A port alone is on the loopback address, and an IPv6 address without a port needs no brackets. */}}
{{- if regexMatch `^[0-9]+$` $address }}
  {{- $address = print "127.0.0.1:" $address }}
{{- else if regexMatch `^([0-9A-Fa-f:]*::[0-9A-Fa-f:.]*|([0-9A-Fa-f]{1,4}:){7}[0-9A-Fa-f]{1,4})$` $address }}
  {{- $address = printf "[%s]" $address }}
{{- end }}
{{- $address }}
{{- end }}

{{/* The host that a listener advertises for the broker `id`. Empty if only the pod knows the host. */}}
{{- define "flotilla.advertisedHost" -}}
{{- $text := .listener.advertise | default "" | replace "{id}" .id | replace "$(FLOTILLA_ID)" .id }}
{{- $address := replace "$(NAMESPACE)" .root.Release.Namespace $text | include "flotilla.advertisedAddress" }}
{{- $host := regexReplaceAll `:[^:\]]*$` $address "" | trimAll "[]" }}
{{- if not (contains "$(" $host) }}{{ $host }}{{ end }}
{{- end }}

{{- define "flotilla.checkAdvertise" -}}
{{- with $text := .listener.advertise | default "" | trim }}
  {{- /* The broker replaces {id}, and Kubernetes replaces $(VARIABLE). */}}
  {{- $placeholder := `\{id\}|\$\(\w+\)` }}
  {{- $address := regexReplaceAll $placeholder $text "1" | include "flotilla.advertisedAddress" }}

  {{- $hasForm := regexMatch `^([\w.%-]{1,255}|\[[\w.%:-]{1,255}\])(:0*[1-9][0-9]{0,4})?$` $address }}
  {{- $port := regexFind `:[0-9]+$` $address | trimPrefix ":" | atoi }}
  {{- $isEveryInterface := regexMatch `^(0\.0\.0\.0|\[[0:]+\])(:|$)` $address }}
  {{- if or (not $hasForm) (gt $port 65535) $isEveryInterface }}
    {{- fail (printf "listeners.%s.advertise: %q is not a HOST:PORT to which clients can connect, such as %s"
      $.name $text "kafka-{id}.example.com:443") }}
  {{- end }}

  {{- if and (eq $.root.Values.mode "cluster") (replace "$(NAMESPACE)" "" $text | regexMatch $placeholder | not) }}
    {{- fail (printf "listeners.%s.advertise: %q is the same for all brokers: put {id} into the host or the port"
      $.name $text) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The setting outside-brokers. */}}
{{- define "flotilla.outsideBrokers" -}}
{{ range $index, $address := . }}{{ if $index }},{{ end }}{{ add1 $index }}={{ $address }}{{ end }}
{{- end }}

{{/*
Counts the changes to outside.addresses that running brokers must restart for. An appended address is no such change,
because the new broker publishes its own address. Without access to the cluster, as in `helm template`, it stays 0.
*/}}
{{- define "flotilla.outsideRevision" -}}
{{- $present := lookup "v1" "ConfigMap" .Release.Namespace "flotilla" | dig "data" dict }}
{{- $revision := get $present "outside-revision" | atoi }}
{{- $wanted := include "flotilla.outsideBrokers" .Values.outside.addresses }}
{{- with get $present "outside-brokers" }}
  {{- if not (hasPrefix (print . ",") (print $wanted ",")) }}{{ $revision = add1 $revision }}{{ end }}
{{- end }}
{{- $revision }}
{{- end }}

{{/* Replaces the brokers' pods when it changes. Every cluster has three addresses, so these need no revision. */}}
{{- define "flotilla.outsideChecksum" -}}
{{- $addresses := .Values.outside.addresses }}
{{- list (first (chunk 3 $addresses)) (include "flotilla.outsideRevision" .) | toJson | sha256sum }}
{{- end }}
