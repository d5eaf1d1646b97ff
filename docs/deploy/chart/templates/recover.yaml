{{- if .Values.recover.pods }}
# Runs one command on the volumes of stopped nodes.
apiVersion: v1
kind: Pod
metadata:
  name: recover
spec:
  restartPolicy: Never
  {{- include "flotilla.podDefaults" . | nindent 2 }}
  tolerations: {{ concat .Values.brokers.tolerations .Values.managers.tolerations | toJson }}
  containers:
    - name: recover
      {{- include "flotilla.containerDefaults" . | nindent 6 }}
      command: [flotilla]
      args: {{ splitList " " .Values.recover.command | compact | toJson }}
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
