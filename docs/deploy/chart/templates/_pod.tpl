{{/* The pod of a node. Each template takes the dictionary that nodes.yaml builds. */}}

{{- define "flotilla.pod" -}}
{{- $values := .root.Values -}}
{{- $hasBucketKeys := and (eq .role "broker") $values.bucket.keysSecret -}}
{{- $listenerSecrets := dict -}}
{{- range $name, $listener := eq .role "broker" | ternary $values.listeners dict -}}
  {{- with $listener.certSecret -}}
    {{- $_ := set $listenerSecrets (printf "listener-%s-cert" $name) (dict "secretName" .) -}}
  {{- end -}}
  {{- /* The secret of an authority may also hold its private key, which no broker should see. */ -}}
  {{- with $listener.clientCaSecret -}}
    {{- $items := list (dict "key" "ca.crt" "path" "ca.crt") -}}
    {{- $_ := set $listenerSecrets (printf "listener-%s-ca" $name) (dict "secretName" . "items" $items) -}}
  {{- end -}}
{{- end -}}
{{- $spec := set (pick .own "serviceAccountName" "nodeSelector" "tolerations") "root" .root | include "flotilla.podSpec" -}}
{{ $spec }}
{{- if not (or .single (hasKey (fromYaml $spec) "topologySpreadConstraints")) }}
topologySpreadConstraints:
  {{- include "flotilla.spread" . | nindent 2 }}
{{- end }}
{{- if and $values.tls.enabled (not .single) }}
initContainers:
  {{- include "flotilla.certsContainers" . | nindent 2 }}
{{- end }}
containers:
  - name: {{ .role }}
    {{- include "flotilla.containerDefaults" .root | nindent 4 }}
    command: [flotilla, serve, --config=/config/flotilla.toml]
    env:
      {{- include "flotilla.mergedEnv" . | nindent 6 }}
    ports:
      {{- range $name, $port := .ports }}
      - { name: {{ $name }}, containerPort: {{ $port }} }
      {{- end }}
    # No liveness probe: a node exits if it cannot continue, and /healthz also fails if other nodes are down.
    readinessProbe:
      httpGet: { path: /readyz, port: https, scheme: {{ $values.tls.enabled | ternary "HTTPS" "HTTP" }} }
      {{- if not .single }}
      # DNS caches may still give other nodes the old address of this pod.
      initialDelaySeconds: {{ $values.readinessDelaySeconds }}
      {{- end }}
      periodSeconds: 2
      timeoutSeconds: 2
      successThreshold: 3
      failureThreshold: 3
    resources:
      {{- toYaml .own.resources | nindent 6 }}
    volumeMounts:
      - { name: data, mountPath: /data }
      - { name: config, mountPath: /config, readOnly: true }
      {{- if $values.tls.enabled }}
      - { name: {{ .single | ternary "certs" "own-certs" }}, mountPath: /certs, readOnly: true }
      {{- end }}
      {{- if eq .role "manager" }}
      - { name: token, mountPath: /token, readOnly: true }
      {{- end }}
      {{- if $hasBucketKeys }}
      - { name: bucket-keys, mountPath: /bucket-keys, readOnly: true }
      {{- end }}
      {{- range $name, $_ := $listenerSecrets }}
      - { name: {{ $name }}, mountPath: /{{ $name }}, readOnly: true }
      {{- end }}
      {{- range .own.volumeMounts }}
      - {{ toJson . }}
      {{- end }}
volumes:
  - name: config
    configMap: { name: flotilla }
  {{- if $values.tls.enabled }}
  {{- include "flotilla.certsVolume" . | nindent 2 }}
  {{- if not .single }}
  - name: own-certs
    emptyDir: { medium: Memory }
  {{- end }}
  {{- end }}
  {{- if eq .role "manager" }}
  - name: token
    secret: { secretName: {{ quote .own.tokenSecret }} }
  {{- end }}
  {{- if $hasBucketKeys }}
  - name: bucket-keys
    secret: { secretName: {{ quote $values.bucket.keysSecret }} }
  {{- end }}
  {{- range $name, $secret := $listenerSecrets }}
  - name: {{ $name }}
    secret: {{ toJson $secret }}
  {{- end }}
  {{- range .own.volumes }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{- define "flotilla.spread" -}}
- topologyKey: kubernetes.io/hostname
  maxSkew: 1
  {{- if .root.Values.separateMachines }}
  # Without minDomains, the pod of a drained machine would join another pod, and stay there.
  # The number is the most pods that the StatefulSet can ever have. Only the present pods need machines.
  minDomains: {{ get .ids .role | len }}
  {{- end }}
  whenUnsatisfiable: DoNotSchedule
  nodeTaintsPolicy: Honor
  labelSelector:
    matchLabels: { app: flotilla-{{ .role }} }
{{- if .root.Values.zones.spread }}
- topologyKey: topology.kubernetes.io/zone
  maxSkew: 1
  minDomains: 3
  whenUnsatisfiable: DoNotSchedule
  labelSelector:
    matchLabels: { app: flotilla-{{ .role }} }
{{- end }}
{{- end }}

{{- define "flotilla.idVariable" -}}
- name: FLOTILLA_ID
  valueFrom:
    fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
{{- end }}

{{- define "flotilla.env" -}}
{{- $values := .root.Values -}}
{{ include "flotilla.idVariable" . }}
- name: NAMESPACE
  valueFrom:
    fieldRef: { fieldPath: metadata.namespace }
- { name: FLOTILLA_ROLE, value: {{ .single | ternary "both" .role }} }
{{- if not (or $values.tls.enabled (hasKey $values.settings "allow-host")) }}
- { name: FLOTILLA_ALLOW_HOST, value: "*.$(NAMESPACE).svc,*.$(NAMESPACE).svc.{{ $values.clusterDomain }}" }
{{- end }}
{{- if eq .role "manager" }}
- name: FLOTILLA_BROKER_HTTP
  value: broker-1.$(NAMESPACE).svc,broker-2.$(NAMESPACE).svc,broker-3.$(NAMESPACE).svc
{{- else }}
- { name: FLOTILLA_HOST, value: "broker-$(FLOTILLA_ID).$(NAMESPACE).svc" }
- { name: FLOTILLA_ADVERTISE_PEER, value: "broker-$(FLOTILLA_ID)" }
{{- if $values.zones.racks }}
- name: FLOTILLA_RACK
  valueFrom:
    fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" }
{{- end }}
{{- if $values.outside.addresses }}
- { name: FLOTILLA_OUTSIDE, value: "0.0.0.0:9094" }
- name: FLOTILLA_OUTSIDE_BROKERS
  valueFrom:
    configMapKeyRef: { name: flotilla, key: outside-brokers }
{{- if not (dig "outside" "login" "" ($values.listeners | default dict)) }}
- { name: FLOTILLA_LISTENER_OUTSIDE_LOGIN, value: required }
{{- end }}
{{- end }}
{{- range $name, $listener := $values.listeners }}
{{- $prefix := printf "FLOTILLA_LISTENER_%s" ($name | upper | replace "-" "_") }}
{{- range $key, $value := pick $listener "advertise" "tls" "login" }}
- { name: {{ $prefix }}_{{ upper $key }}, value: {{ quote $value }} }
{{- end }}
{{- with $listener.port }}
- { name: {{ $prefix }}_ADDRESS, value: {{ int . | quote }} }
{{- end }}
{{- if $listener.certSecret }}
- { name: {{ $prefix }}_CERT, value: /listener-{{ $name }}-cert/tls.crt }
- { name: {{ $prefix }}_KEY, value: /listener-{{ $name }}-cert/tls.key }
{{- end }}
{{- if $listener.clientCaSecret }}
- { name: {{ $prefix }}_CLIENT_CA, value: /listener-{{ $name }}-ca/ca.crt }
{{- end }}
{{- end }}
{{- with $values.bucket.url }}
- { name: FLOTILLA_BUCKET, value: {{ quote . }} }
{{- end }}
{{- if $values.bucket.keysSecret }}
- { name: FLOTILLA_BUCKET_KEYS, value: /bucket-keys/keys }
{{- end }}
{{- end }}
{{- end }}

{{/* A variable of the value `env` replaces the chart's variable with the same name. */}}
{{- define "flotilla.mergedEnv" -}}
{{- if .own.env -}}
  {{- $chosen := list -}}
  {{- range .own.env }}{{ $chosen = append $chosen .name }}{{ end -}}
  {{- $kept := list -}}
  {{- range include "flotilla.env" . | fromYamlArray -}}
    {{- if not (has .name $chosen) }}{{ $kept = append $kept . }}{{ end -}}
  {{- end -}}
  {{ concat $kept .own.env | toYaml }}
{{- else -}}
  {{ include "flotilla.env" . }}
{{- end -}}
{{- end }}

{{/* All pods of a StatefulSet mount the same secrets, and Kubernetes never updates a mount with a subPath. */}}
{{- define "flotilla.certsContainers" -}}
# The server sees only its own key. These copy the files before the start, and after each renewal.
{{- range $watches := list false true }}
- name: {{ $watches | ternary "watch-certs" "copy-certs" }}
  {{- include "flotilla.containerDefaults" $.root | nindent 2 }}
  command: [flotilla, certs, copy, $(FLOTILLA_ID), --dir=/all-certs, --to=/certs{{ if $watches }}, --watch{{ end }}]
  {{- if $watches }}
  restartPolicy: Always
  {{- end }}
  env:
    {{- include "flotilla.idVariable" . | nindent 4 }}
  resources:
    {{- toYaml $.root.Values.tls.resources | nindent 4 }}
  volumeMounts:
    - { name: certs, mountPath: /all-certs, readOnly: true }
    - { name: own-certs, mountPath: /certs }
{{- end }}
{{- end }}

{{/* Kubernetes stops updating a volume that lacks a required file, so brokers from 4 on are optional. */}}
{{- define "flotilla.certsVolume" -}}
{{- $nodes := .single | ternary (concat .ids.broker .ids.manager) (get .ids .role) -}}
- name: certs
  {{- if .root.Values.tls.certManager.issuerRef }}
  projected:
    sources:
      {{- $hasBundle := (.root.Values.tls.certManager.trustBundle | default dict).name }}
      {{- if $hasBundle }}
      {{- include "flotilla.authoritySource" .root | nindent 6 }}
      {{- end }}
      {{- range $nodes }}
      - secret:
          name: node-{{ . }}-tls
          {{- if and (not $.single) (eq $.role "broker") (gt (atoi .) 3) }}
          optional: true
          {{- end }}
          items:
            {{- if and (eq . (first $nodes)) (not $hasBundle) }}
            - { key: ca.crt, path: ca.pem }
            {{- end }}
            - { key: tls.crt, path: node-{{ . }}.pem }
            - { key: tls.key, path: node-{{ . }}.key }
      {{- end }}
  {{- else }}
  secret:
    secretName: {{ quote .root.Values.tls.secret }}
    {{- if .single }}
    items:
      - { key: ca.pem, path: ca.pem }
      {{- range $nodes }}
      - { key: node-{{ . }}.pem, path: node-{{ . }}.pem }
      - { key: node-{{ . }}.key, path: node-{{ . }}.key }
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
