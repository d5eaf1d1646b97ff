# Three managers and three brokers, with TLS. docs/operate/kubernetes.md creates the two secrets, and explains the choices.
apiVersion: v1
kind: ConfigMap
metadata:
  name: flotilla
data:
  # For all six pods. Variables add what differs between them. A manager uses /data/manager, and a broker /data/broker.
  flotilla.toml: |
    managers = ["101=manager-101.manager", "102=manager-102.manager", "103=manager-103.manager"]
    data = "/data"
    certs = "/certs"
    token-file = "/token/admin-token"
    auto-create-topics = false
---
apiVersion: v1
kind: Service
metadata:
  name: manager
spec:
  clusterIP: None
  # A pod gets ready only after the others have found it by its name.
  publishNotReadyAddresses: true
  selector: { app: flotilla-manager }
  ports:
    - { name: peers, port: 7101 }
    - { name: https, port: 8101 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: manager
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: flotilla-manager }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: manager
spec:
  serviceName: manager
  # As many as the config file lists.
  replicas: 3
  # The number of a pod is its node id.
  ordinals: { start: 101 }
  # No pod gets ready without a majority, so all must start together.
  podManagementPolicy: Parallel
  # RollingUpdate would ignore the disruption budget. The script `roll` replaces the pods.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: { app: flotilla-manager }
  template:
    metadata:
      labels: { app: flotilla-manager }
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 900
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { app: flotilla-manager }
      containers:
        - name: manager
          image: localhost/flotilla:0.1.0
          command: [flotilla, serve, --config=/config/flotilla.toml]
          env:
            - name: FLOTILLA_ID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
            - name: NAMESPACE
              valueFrom:
                fieldRef: { fieldPath: metadata.namespace }
            - { name: FLOTILLA_ROLE, value: manager }
            - name: FLOTILLA_BROKER_HTTP
              value: broker-1.$(NAMESPACE).svc,broker-2.$(NAMESPACE).svc,broker-3.$(NAMESPACE).svc
          ports:
            - { name: peers, containerPort: 7101 }
            - { name: https, containerPort: 8101 }
          readinessProbe:
            httpGet: { path: /readyz, port: https, scheme: HTTPS }
            # For 30 seconds, DNS caches may give others the old address of this pod.
            initialDelaySeconds: 35
            periodSeconds: 2
            timeoutSeconds: 2
            successThreshold: 3
            failureThreshold: 3
          resources:
            requests: { cpu: 100m, memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: config, mountPath: /config, readOnly: true }
            - { name: certs, mountPath: /certs, readOnly: true }
            - { name: token, mountPath: /token, readOnly: true }
      volumes:
        - name: config
          configMap: { name: flotilla }
        - name: certs
          secret: { secretName: certs }
        - name: token
          secret: { secretName: token }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 2Gi }
---
apiVersion: v1
kind: Service
metadata:
  name: broker
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: flotilla-broker }
  ports:
    - { name: peers, port: 7001 }
    - { name: kafka, port: 9092 }
    - { name: https, port: 8001 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: broker
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: flotilla-broker }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: broker
spec:
  serviceName: broker
  replicas: 3
  ordinals: { start: 1 }
  podManagementPolicy: Parallel
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: { app: flotilla-broker }
  template:
    metadata:
      labels: { app: flotilla-broker }
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 900
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { app: flotilla-broker }
      containers:
        - name: broker
          image: localhost/flotilla:0.1.0
          command: [flotilla, serve, --config=/config/flotilla.toml]
          env:
            - name: FLOTILLA_ID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
            - name: NAMESPACE
              valueFrom:
                fieldRef: { fieldPath: metadata.namespace }
            # Without the role, broker 1 would also start a second manager 101.
            - { name: FLOTILLA_ROLE, value: broker }
            - { name: FLOTILLA_HOST, value: "broker-$(FLOTILLA_ID).$(NAMESPACE).svc" }
            - { name: FLOTILLA_ADVERTISE_PEER, value: "broker-$(FLOTILLA_ID)" }
          ports:
            - { name: peers, containerPort: 7001 }
            - { name: kafka, containerPort: 9092 }
            - { name: https, containerPort: 8001 }
          readinessProbe:
            httpGet: { path: /readyz, port: https, scheme: HTTPS }
            initialDelaySeconds: 35
            periodSeconds: 2
            timeoutSeconds: 2
            successThreshold: 3
            failureThreshold: 3
          resources:
            requests: { cpu: 250m, memory: 1Gi }
            # The broker sizes its pools by this limit. Without one, it would plan with the memory of the whole node.
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: config, mountPath: /config, readOnly: true }
            - { name: certs, mountPath: /certs, readOnly: true }
      volumes:
        - name: config
          configMap: { name: flotilla }
        - name: certs
          secret: { secretName: certs }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
---
# Each broker has an address that outlives its pod. Add such a service for each further broker.
apiVersion: v1
kind: Service
metadata:
  name: broker-1
spec:
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: broker-1 }
  ports: [{ name: peers, port: 7001 }, { name: kafka, port: 9092 }, { name: https, port: 8001 }]
---
apiVersion: v1
kind: Service
metadata:
  name: broker-2
spec:
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: broker-2 }
  ports: [{ name: peers, port: 7001 }, { name: kafka, port: 9092 }, { name: https, port: 8001 }]
---
apiVersion: v1
kind: Service
metadata:
  name: broker-3
spec:
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: broker-3 }
  ports: [{ name: peers, port: 7001 }, { name: kafka, port: 9092 }, { name: https, port: 8001 }]
