{{- if .Values.verify.enabled }}
# Sends numbered records for 15 minutes, or until the pod is deleted. Then its log says whether one was lost.
apiVersion: v1
kind: Pod
metadata:
  name: verify
  {{- include "flotilla.podMetadata" (dict "root" .) | nindent 2 }}
spec:
  {{- include "flotilla.podSpec" (dict "root" . "restartPolicy" "Never" "terminationGracePeriodSeconds" 120) | nindent 2 }}
  containers:
    - name: verify
      {{- include "flotilla.containerDefaults" . | nindent 6 }}
      command: [flotilla, verify, --seconds=900, "--bootstrap=broker:9092"]
      resources: {{ .Values.verify.resources | default .Values.managers.resources | toJson }}
      {{- if .Values.tls.enabled }}
      args: [--certs=/certs]
      {{- end }}
      {{- with .Values.verify.loginSecret }}
      env:
        {{- include "flotilla.loginEnv" . | nindent 8 }}
      {{- end }}
      volumeMounts:
        {{- if .Values.tls.enabled }}
        - { name: authority, mountPath: /certs, readOnly: true }
        {{- end }}
        {{- if .Values.verify.loginSecret }}
        - { name: login, mountPath: /login, readOnly: true }
        {{- end }}
  volumes:
    {{- if .Values.tls.enabled }}
    {{- include "flotilla.authorityVolume" . | nindent 4 }}
    {{- end }}
    {{- with .Values.verify.loginSecret }}
    - name: login
      secret: { secretName: {{ quote . }} }
    {{- end }}
{{- end }}
