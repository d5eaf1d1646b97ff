# Generated from docs/deploy/chart by `UPDATE_DOCS=1 .ci/package chart`. See docs/operate/kubernetes.md.
# A link that copies another cluster into this cluster. docs/operate/move-in.md explains the flags.
# The secret `link-source` contains the source's address, the login and the authority of the source's certificates:
#   kubectl -n flotilla create secret generic link-source --from-literal=bootstrap=kafka.example:9093 \
#       --from-literal=user=link --from-file=password --from-file=ca.pem
# The secret `link-login` contains the link's login at this cluster, in the keys username and password.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: link
  labels: { app.kubernetes.io/name: flotilla, app.kubernetes.io/instance: "flotilla" }
spec:
  # A second link would do no harm, but would fetch every record again.
  replicas: 1
  selector:
    matchLabels: { app: flotilla-link }
  template:
    metadata:
      annotations: {}
      labels:
        app: flotilla-link
        app.kubernetes.io/instance: flotilla
        app.kubernetes.io/name: flotilla
    spec:
      automountServiceAccountToken: false
      securityContext:
        fsGroup: 900
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        # The link has no port to probe. The brokers report its lag and its problems in their metrics.
        - name: link
          image: localhost/flotilla:0.1.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [flotilla, link, run]
          args:
            - --from=$(SOURCE_BOOTSTRAP)
            - --from-user=$(SOURCE_USER)
            - --from-password-file=/source/password
            - --from-certs=/source
            - --bootstrap=broker:9092
            - --certs=/certs
          env:
            - name: SOURCE_BOOTSTRAP
              valueFrom:
                secretKeyRef: { name: link-source, key: bootstrap }
            - name: SOURCE_USER
              valueFrom:
                secretKeyRef: { name: link-source, key: user }
            - name: FLOTILLA_USER
              valueFrom:
                secretKeyRef: { name: "link-login", key: username }
            - { name: FLOTILLA_PASSWORD_FILE, value: /login/password }
          resources: {"requests":{"cpu":"250m","memory":"256Mi"}}
          volumeMounts:
            - { name: source, mountPath: /source, readOnly: true }
            - { name: authority, mountPath: /certs, readOnly: true }
            - { name: login, mountPath: /login, readOnly: true }
      volumes:
        - name: source
          secret: { secretName: link-source }
        - name: login
          secret: { secretName: "link-login" }
        - name: authority
          projected:
            sources:
              - secret:
                  name: "certs"
                  items: [{ key: "ca.pem", path: ca.pem }]
