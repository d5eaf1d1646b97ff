{{- /* A headless service, a disruption budget and a StatefulSet for each role. */ -}}
{{- $single := eq .Values.mode "single" }}
{{- $ids := include "flotilla.ids" . | fromYaml }}
{{- $possibleIds := include "flotilla.possibleIds" . | fromYaml }}
{{- range $role := $single | ternary (list "broker") (list "manager" "broker") }}
{{- $own := get $.Values (printf "%ss" $role) }}
{{- $ports := dict "peers" 7101 "https" 8101 }}
{{- if eq $role "broker" }}
  {{- $ports = dict "peers" 7001 "kafka" 9092 "https" 8001 }}
{{- end }}
{{- if $single }}
  {{- $_ := set $ports "console" 8101 }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $role }}
  labels: {{ include "flotilla.labels" $ }}
spec:
  clusterIP: None
  # A pod gets ready only after the others have found it by its name.
  publishNotReadyAddresses: true
  selector: { app: flotilla-{{ $role }} }
  ports:
    {{- range $name, $port := $ports }}
    - { name: {{ $name }}, port: {{ $port }} }
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $role }}
  labels: {{ include "flotilla.labels" $ }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: flotilla-{{ $role }} }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $role }}
  labels: {{ include "flotilla.labels" $ }}
spec:
  serviceName: {{ $role }}
  replicas: {{ get $ids $role | len }}
  # The number of a pod is its node id.
  ordinals: { start: {{ get $ids $role | first }} }
  # No pod gets ready without a majority, so all must start together.
  podManagementPolicy: Parallel
  {{- if not $single }}
  # RollingUpdate would ignore the disruption budget. The Job or the script `roll` replaces the pods.
  updateStrategy: { type: OnDelete }
  {{- end }}
  selector:
    matchLabels: { app: flotilla-{{ $role }} }
  template:
    metadata:
      {{- $labels := dict "app" (printf "flotilla-%s" $role) }}
      {{- $checksum := include "flotilla.config" $ | sha256sum }}
      {{- $annotations := dict "kubectl.kubernetes.io/default-container" $role "checksum/config" $checksum }}
      {{- if and (eq $role "broker") $.Values.outside.addresses }}
        {{- $_ := include "flotilla.outsideChecksum" $ | set $annotations "checksum/outside" }}
      {{- end }}
      {{- include "flotilla.podMetadata" (dict "root" $ "labels" $labels "annotations" $annotations) | nindent 6 }}
    spec:
      {{- $pod := dict "root" $ "role" $role "own" $own "ids" $possibleIds "ports" $ports "single" $single }}
      {{- include "flotilla.pod" $pod | nindent 6 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $own.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ $own.storage }} }
{{- end }}
