{{- /* The services of each broker, for clients inside and outside Kubernetes. */ -}}
{{- $outside := .Values.outside }}
{{- $brokers := (include "flotilla.ids" . | fromYaml).broker }}
{{- range $brokers }}
---
# This address outlives the pod, whose old address clients may still have cached.
apiVersion: v1
kind: Service
metadata:
  name: broker-{{ . }}
  labels: {{ include "flotilla.labels" $ }}
spec:
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: broker-{{ . }} }
  ports:
    - { name: peers, port: 7001 }
    - { name: kafka, port: 9092 }
    - { name: https, port: 8001 }
    {{- range $name, $listener := $.Values.listeners }}
    {{- with $listener.port }}
    - { name: kafka-{{ $name }}, port: {{ int . }} }
    {{- end }}
    {{- end }}
{{- end }}
{{- /* The remaining addresses are reserved for later brokers. */}}
{{- range $index, $_ := $outside.addresses | empty | ternary list $brokers }}
{{- $address := index $outside.addresses $index }}
{{- $port := splitList ":" $address | last }}
---
apiVersion: v1
kind: Service
metadata:
  name: broker-{{ add1 $index }}-outside
  labels: {{ include "flotilla.labels" $ }}
  {{- $own := get ($outside.brokerAnnotations | default dict) (add1 $index | toString) | default dict }}
  annotations: {{ mergeOverwrite (deepCopy $outside.annotations) $own | toJson }}
spec:
  type: {{ $outside.serviceType }}
  {{- with $outside.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: broker-{{ add1 $index }} }
  ports:
    - name: kafka
      port: {{ $port }}
      targetPort: 9094
      {{- if eq $outside.serviceType "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}
