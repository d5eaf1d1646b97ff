{{- if include "flotilla.rolls" . }}
{{- $updates := .Values.updates | default dict }}
{{- $ids := include "flotilla.ids" . | fromYaml }}
{{- $pods := list }}
{{- range $role, $own := $ids }}
  {{- range $own }}{{ $pods = printf "%s-%s" $role . | append $pods }}{{ end }}
{{- end }}
{{- $managers := list }}
{{- range $ids.manager }}{{ $managers = printf "manager-%s.manager" . | append $managers }}{{ end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: roll
  labels: {{ include "flotilla.labels" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: roll
  labels: {{ include "flotilla.labels" . }}
rules:
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [manager, broker], verbs: [get] }
  - { apiGroups: [policy], resources: [poddisruptionbudgets], resourceNames: [manager, broker], verbs: [get] }
  - { apiGroups: [""], resources: [pods], verbs: [list] }
  - { apiGroups: [""], resources: [pods/eviction], resourceNames: {{ toJson $pods }}, verbs: [create] }
  # Only for an outdated pod whose server keeps crashing.
  - { apiGroups: [""], resources: [pods], resourceNames: {{ toJson $pods }}, verbs: [delete] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: roll
  labels: {{ include "flotilla.labels" . }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: roll }
subjects:
  - { kind: ServiceAccount, name: roll, namespace: {{ .Release.Namespace }} }
---
# Replaces the outdated pods one at a time, and succeeds when the cluster is available. The Job runs the new image, so
# no pod stops if that image cannot be pulled.
apiVersion: batch/v1
kind: Job
metadata:
  name: roll
  labels: {{ include "flotilla.labels" . }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation
    # Argo CD would make this a PostSync hook, which waits for ready pods, and so could never replace a broken pod.
    argocd.argoproj.io/hook: Sync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation
spec:
  activeDeadlineSeconds: {{ $updates.deadlineSeconds | default 3600 | int }}
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      {{- include "flotilla.podMetadata" (dict "root" .) | nindent 6 }}
    spec:
      {{- $own := dict "root" . "restartPolicy" "OnFailure" "serviceAccountName" "roll" "terminationGracePeriodSeconds" 1 }}
      {{- include "flotilla.podSpec" (merge $own (pick .Values.managers "nodeSelector" "tolerations")) | nindent 6 }}
      containers:
        - name: roll
          {{- include "flotilla.containerDefaults" . | nindent 10 }}
          command: [flotilla, cluster, roll, --account=/account, --token-file=/token/admin-token]
          args:
            - --http={{ join "," $managers }}
            {{- if .Values.tls.enabled }}
            - --certs=/certs
            {{- end }}
          resources: {{ $updates.resources | default .Values.managers.resources | toJson }}
          volumeMounts:
            - { name: account, mountPath: /account, readOnly: true }
            - { name: token, mountPath: /token, readOnly: true }
            {{- if .Values.tls.enabled }}
            - { name: authority, mountPath: /certs, readOnly: true }
            {{- end }}
      volumes:
        - name: account
          projected:
            sources:
              - serviceAccountToken: { path: token }
              - configMap: { name: kube-root-ca.crt, items: [{ key: ca.crt, path: ca.pem }] }
              - downwardAPI: { items: [{ path: namespace, fieldRef: { fieldPath: metadata.namespace } }] }
        - name: token
          secret: { secretName: {{ quote .Values.managers.tokenSecret }} }
        {{- if .Values.tls.enabled }}
        {{- include "flotilla.authorityVolume" . | nindent 8 }}
        {{- end }}
{{- end }}
