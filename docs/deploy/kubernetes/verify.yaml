# Generated from docs/deploy/chart by `UPDATE_DOCS=1 .ci/package chart`. See docs/operate/kubernetes.md.
# Sends numbered records for 15 minutes, or until the pod is deleted. Then its log says whether one was lost.
apiVersion: v1
kind: Pod
metadata:
  name: verify
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 120
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    fsGroup: 900
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: verify
      image: localhost/flotilla:0.1.0
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      command: [flotilla, verify, --seconds=900, "--bootstrap=broker:9092"]
      args: [--certs=/certs]
      volumeMounts:
        - { name: authority, mountPath: /certs, readOnly: true }
  volumes:
    - name: authority
      secret:
        secretName: "certs"
        items: [{ key: ca.pem, path: ca.pem }]
