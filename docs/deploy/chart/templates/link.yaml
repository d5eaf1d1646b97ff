{{- if .Values.link.enabled }}
# A link that copies another cluster into this cluster. docs/operate/move-in.md explains the flags.
# The secret `link-source` contains the source's address, the login and the authority of the source's certificates:
#   kubectl -n flotilla create secret generic link-source --from-literal=bootstrap=kafka.example:9093 \
#       --from-literal=user=link --from-file=password --from-file=ca.pem
{{- with .Values.link.loginSecret }}
# The secret `{{ . }}` contains the link's login at this cluster, in the keys username and password.
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: link
  labels: {{ include "flotilla.labels" $ }}
spec:
  # A second link would do no harm, but would fetch every record again.
  replicas: 1
  selector:
    matchLabels: { app: flotilla-link }
  template:
    metadata:
      {{- include "flotilla.podMetadata" (dict "root" . "labels" (dict "app" "flotilla-link")) | nindent 6 }}
    spec:
      {{- include "flotilla.podSpec" (dict "root" .) | nindent 6 }}
      containers:
        # The link has no port to probe. The brokers report its lag and its problems in their metrics.
        - name: link
          {{- include "flotilla.containerDefaults" . | nindent 10 }}
          command: [flotilla, link, run]
          args:
            - --from=$(SOURCE_BOOTSTRAP)
            - --from-user=$(SOURCE_USER)
            - --from-password-file=/source/password
            - --from-certs=/source
            - --bootstrap=broker:9092
            {{- if .Values.tls.enabled }}
            - --certs=/certs
            {{- end }}
          env:
            - name: SOURCE_BOOTSTRAP
              valueFrom:
                secretKeyRef: { name: link-source, key: bootstrap }
            - name: SOURCE_USER
              valueFrom:
                secretKeyRef: { name: link-source, key: user }
            {{- with .Values.link.loginSecret }}
            {{- include "flotilla.loginEnv" . | nindent 12 }}
            {{- end }}
          resources: {{ .Values.link.resources | default .Values.managers.resources | toJson }}
          volumeMounts:
            - { name: source, mountPath: /source, readOnly: true }
            {{- if .Values.tls.enabled }}
            - { name: authority, mountPath: /certs, readOnly: true }
            {{- end }}
            {{- if .Values.link.loginSecret }}
            - { name: login, mountPath: /login, readOnly: true }
            {{- end }}
      volumes:
        - name: source
          secret: { secretName: link-source }
        {{- with .Values.link.loginSecret }}
        - name: login
          secret: { secretName: {{ quote . }} }
        {{- end }}
        {{- if .Values.tls.enabled }}
        {{- include "flotilla.authorityVolume" . | nindent 8 }}
        {{- end }}
{{- end }}
