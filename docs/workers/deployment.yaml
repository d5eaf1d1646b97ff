# Three workers for the queue `mail`. See docs/job-workers.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: mail-worker
spec:
  replicas: 3
  selector:
    matchLabels: { app: mail-worker }
  template:
    metadata:
      labels: { app: mail-worker }
    spec:
      # Must exceed --stop-timeout. A job whose worker is killed loses an attempt.
      terminationGracePeriodSeconds: 720
      # Gives the pod an init process, which reaps the orphaned children of commands.
      shareProcessNamespace: true
      containers:
        - name: worker
          # Your image, which contains your command and the program `flotilla`.
          image: registry.example/mailer:1.0
          # No shell may come between, because SIGTERM must reach the worker.
          command: [flotilla, queue, work, mail, --concurrency=4, --stop-timeout=10m, --, /app/send-mail]
          env:
            - { name: FLOTILLA_BOOTSTRAP, value: "broker.flotilla:9092" }
            - { name: FLOTILLA_CERTS, value: /certs }
          volumeMounts:
            - { name: authority, mountPath: /certs, readOnly: true }
      volumes:
        # A copy of the cluster's ca.pem: kubectl create configmap flotilla-authority --from-file=ca.pem
        - name: authority
          configMap: { name: flotilla-authority }
