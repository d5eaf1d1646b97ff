{{- if .Values.recover.pods }}
# Runs one command on the volumes of stopped nodes.
apiVersion: v1
kind: Pod
metadata:
  name: recover
  {{- include "flotilla.podMetadata" (dict "root" .) | nindent 2 }}
spec:
  {{- $everywhere := dig "spec" "tolerations" list (.Values.podTemplate | default dict) | default list }}
  {{- $tolerations := concat $everywhere .Values.brokers.tolerations .Values.managers.tolerations }}
  {{- include "flotilla.podSpec" (dict "root" . "restartPolicy" "Never" "tolerations" $tolerations) | nindent 2 }}
  containers:
    - name: recover
      {{- include "flotilla.containerDefaults" . | nindent 6 }}
      command: [flotilla]
      args: {{ splitList " " .Values.recover.command | compact | toJson }}
      resources: {{ .Values.recover.resources | default .Values.brokers.resources | toJson }}
      volumeMounts:
        {{- range .Values.recover.pods }}
        - { name: {{ . }}, mountPath: /{{ . }} }
        {{- end }}
  volumes:
    {{- range .Values.recover.pods }}
    - name: {{ . }}
      persistentVolumeClaim: { claimName: data-{{ . }} }
    {{- end }}
{{- end }}
