{{- /* Lets the Prometheus operator scrape all nodes as one job. */ -}}
{{- if .Values.podMonitor.enabled }}
{{- range $role := list "manager" "broker" }}
{{- $besideBroker := and (eq $role "manager") (eq $.Values.mode "single") }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $role }}
  labels: {{ mergeOverwrite (include "flotilla.labels" $ | fromYaml) $.Values.podMonitor.labels | toJson }}
spec:
  selector:
    matchLabels: { app: flotilla-{{ $besideBroker | ternary "broker" $role }} }
  podMetricsEndpoints:
    - port: {{ $besideBroker | ternary "console" "https" }}
      {{- if $.Values.tls.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ $role }}
        ca:
          {{ include "flotilla.authority" $ }}
      {{- end }}
      {{- with $.Values.podMonitor.loginSecret }}
      basicAuth:
        username: { name: {{ quote . }}, key: username }
        password: { name: {{ quote . }}, key: password }
      {{- end }}
      relabelings:
        # The alerts expect one job for each cluster, with a name that begins with "flotilla".
        - { action: replace, targetLabel: job, replacement: flotilla-{{ $.Release.Namespace }} }
{{- end }}
{{- end }}
