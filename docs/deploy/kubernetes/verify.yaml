# Generated from docs/deploy/chart by `UPDATE_DOCS=1 .ci/package chart`. See docs/operate/kubernetes.md.
# Sends numbered records for 15 minutes, or until the pod is deleted. Then its log says whether one was lost.
apiVersion: v1
kind: Pod
metadata:
  name: verify
  annotations: {}
  labels:
    app.kubernetes.io/instance: flotilla
    app.kubernetes.io/name: flotilla
spec:
  automountServiceAccountToken: false
  restartPolicy: Never
  securityContext:
    fsGroup: 900
    fsGroupChangePolicy: OnRootMismatch
    runAsNonRoot: true
    seccompProfile:
      type: RuntimeDefault
  terminationGracePeriodSeconds: 120
  containers:
    - name: verify
      image: localhost/flotilla:0.1.0
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      command: [flotilla, verify, --seconds=900, "--bootstrap=broker:9092"]
      resources: {"requests":{"cpu":"100m","memory":"256Mi"}}
      args: [--certs=/certs]
      env:
        - name: FLOTILLA_USER
          valueFrom:
            secretKeyRef: { name: "app-login", key: username }
        - { name: FLOTILLA_PASSWORD_FILE, value: /login/password }
      volumeMounts:
        - { name: authority, mountPath: /certs, readOnly: true }
        - { name: login, mountPath: /login, readOnly: true }
  volumes:
    - name: authority
      projected:
        sources:
          - secret:
              name: "certs"
              items: [{ key: "ca.pem", path: ca.pem }]
    - name: login
      secret: { secretName: "app-login" }
