# Sends numbered records for 15 minutes, or until the pod is deleted. Then its log says whether one was lost.
apiVersion: v1
kind: Pod
metadata:
  name: verify
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 120
  automountServiceAccountToken: false
  containers:
    - name: verify
      image: localhost/flotilla:0.1.0
      command: [flotilla, verify, --seconds=900, "--bootstrap=broker:9092", --certs=/certs]
      securityContext:
        runAsNonRoot: true
        allowPrivilegeEscalation: false
        capabilities: { drop: [ALL] }
        seccompProfile: { type: RuntimeDefault }
      volumeMounts:
        - { name: authority, mountPath: /certs, readOnly: true }
  volumes:
    - name: authority
      secret:
        secretName: certs
        items: [{ key: ca.pem, path: ca.pem }]
