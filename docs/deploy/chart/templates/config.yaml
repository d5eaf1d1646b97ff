# The config file of all nodes. Variables add what differs between the pods.
apiVersion: v1
kind: ConfigMap
metadata:
  name: flotilla
  labels: {{ include "flotilla.labels" $ }}
data:
  flotilla.toml: |
    {{- include "flotilla.config" . | nindent 4 }}
  {{- with .Values.outside.addresses }}
  # The list is not in the pods' template, so that an appended address replaces no pod.
  outside-brokers: {{ include "flotilla.outsideBrokers" . | quote }}
  outside-revision: {{ include "flotilla.outsideRevision" $ | quote }}
  {{- end }}
---
# The managers cannot change after the installation. Kubernetes refuses such a change to this object, also where the
# chart's own check is skipped. Argo CD applies the object first, and so stops before it changes a node.
apiVersion: v1
kind: ConfigMap
metadata:
  name: fixed-managers
  labels: {{ include "flotilla.labels" $ }}
  annotations: { argocd.argoproj.io/sync-wave: "-1" }
immutable: true
data:
  managers: {{ include "flotilla.managers" . | quote }}
