# The config file of all nodes. Variables add what differs between the pods.
apiVersion: v1
kind: ConfigMap
metadata:
  name: flotilla
data:
  flotilla.toml: |
    {{- include "flotilla.config" . | nindent 4 }}
