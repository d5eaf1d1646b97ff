# Generated from docs/deploy/chart by `UPDATE_DOCS=1 .ci/package chart`. See docs/operate/kubernetes.md.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: manager
  labels: { app.kubernetes.io/name: flotilla, app.kubernetes.io/instance: "flotilla" }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: flotilla-manager }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: broker
  labels: { app.kubernetes.io/name: flotilla, app.kubernetes.io/instance: "flotilla" }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: flotilla-broker }
---
# The config file of all nodes. Variables add what differs between the pods.
apiVersion: v1
kind: ConfigMap
metadata:
  name: flotilla
  labels: { app.kubernetes.io/name: flotilla, app.kubernetes.io/instance: "flotilla" }
data:
  flotilla.toml: |
    managers = ["101=manager-101.manager", "102=manager-102.manager", "103=manager-103.manager"]
    data = "/data"
    certs = "/certs"
    token-file = "/token/admin-token"
    auto-create-topics = false
---
# The managers cannot change after the installation. Kubernetes refuses such a change to this object, also where the
# chart's own check is skipped. Argo CD applies the object first, and so stops before it changes a node.
apiVersion: v1
kind: ConfigMap
metadata:
  name: fixed-managers
  labels: { app.kubernetes.io/name: flotilla, app.kubernetes.io/instance: "flotilla" }
  annotations: { argocd.argoproj.io/sync-wave: "-1" }
immutable: true
data:
  managers: "managers = [\"101=manager-101.manager\", \"102=manager-102.manager\", \"103=manager-103.manager\"]"
---
# This address outlives the pod, whose old address clients may still have cached.
apiVersion: v1
kind: Service
metadata:
  name: broker-1
  labels: { app.kubernetes.io/name: flotilla, app.kubernetes.io/instance: "flotilla" }
spec:
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: broker-1 }
  ports:
    - { name: peers, port: 7001 }
    - { name: kafka, port: 9092 }
    - { name: https, port: 8001 }
---
# This address outlives the pod, whose old address clients may still have cached.
apiVersion: v1
kind: Service
metadata:
  name: broker-2
  labels: { app.kubernetes.io/name: flotilla, app.kubernetes.io/instance: "flotilla" }
spec:
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: broker-2 }
  ports:
    - { name: peers, port: 7001 }
    - { name: kafka, port: 9092 }
    - { name: https, port: 8001 }
---
# This address outlives the pod, whose old address clients may still have cached.
apiVersion: v1
kind: Service
metadata:
  name: broker-3
  labels: { app.kubernetes.io/name: flotilla, app.kubernetes.io/instance: "flotilla" }
spec:
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: broker-3 }
  ports:
    - { name: peers, port: 7001 }
    - { name: kafka, port: 9092 }
    - { name: https, port: 8001 }
---
apiVersion: v1
kind: Service
metadata:
  name: manager
  labels: { app.kubernetes.io/name: flotilla, app.kubernetes.io/instance: "flotilla" }
spec:
  clusterIP: None
  # A pod gets ready only after the others have found it by its name.
  publishNotReadyAddresses: true
  selector: { app: flotilla-manager }
  ports:
    - { name: https, port: 8101 }
    - { name: peers, port: 7101 }
---
apiVersion: v1
kind: Service
metadata:
  name: broker
  labels: { app.kubernetes.io/name: flotilla, app.kubernetes.io/instance: "flotilla" }
spec:
  clusterIP: None
  # A pod gets ready only after the others have found it by its name.
  publishNotReadyAddresses: true
  selector: { app: flotilla-broker }
  ports:
    - { name: https, port: 8001 }
    - { name: kafka, port: 9092 }
    - { name: peers, port: 7001 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: manager
  labels: { app.kubernetes.io/name: flotilla, app.kubernetes.io/instance: "flotilla" }
spec:
  serviceName: manager
  replicas: 3
  # The number of a pod is its node id.
  ordinals: { start: 101 }
  # No pod gets ready without a majority, so all must start together.
  podManagementPolicy: Parallel
  # RollingUpdate would ignore the disruption budget. The Job or the script `roll` replaces the pods.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: { app: flotilla-manager }
  template:
    metadata:
      annotations:
        checksum/config: 9e849a6198bfa4a373a848140e3c1ccb9a14537bf7d0eda4e2d580e8d736f6a9
        kubectl.kubernetes.io/default-container: manager
      labels:
        app: flotilla-manager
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
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          # Without minDomains, the pod of a drained machine would join another pod, and stay there.
          # The number is the most pods that the StatefulSet can ever have. Only the present pods need machines.
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { app: flotilla-manager }
      initContainers:
        # The server sees only its own key. These copy the files before the start, and after each renewal.
        - name: copy-certs
          image: localhost/flotilla:0.1.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [flotilla, certs, copy, $(FLOTILLA_ID), --dir=/all-certs, --to=/certs]
          env:
            - name: FLOTILLA_ID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
          resources:
            limits:
              memory: 64Mi
            requests:
              cpu: 10m
              memory: 16Mi
          volumeMounts:
            - { name: certs, mountPath: /all-certs, readOnly: true }
            - { name: own-certs, mountPath: /certs }
        - name: watch-certs
          image: localhost/flotilla:0.1.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [flotilla, certs, copy, $(FLOTILLA_ID), --dir=/all-certs, --to=/certs, --watch]
          restartPolicy: Always
          env:
            - name: FLOTILLA_ID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
          resources:
            limits:
              memory: 64Mi
            requests:
              cpu: 10m
              memory: 16Mi
          volumeMounts:
            - { name: certs, mountPath: /all-certs, readOnly: true }
            - { name: own-certs, mountPath: /certs }
      containers:
        - name: manager
          image: localhost/flotilla:0.1.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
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
            - { name: https, containerPort: 8101 }
            - { name: peers, containerPort: 7101 }
          # No liveness probe: a node exits if it cannot continue, and /healthz also fails if other nodes are down.
          readinessProbe:
            httpGet: { path: /readyz, port: https, scheme: HTTPS }
            # DNS caches may still give other nodes the old address of this pod.
            initialDelaySeconds: 35
            periodSeconds: 2
            timeoutSeconds: 2
            successThreshold: 3
            failureThreshold: 3
          resources:
            requests:
              cpu: 100m
              memory: 256Mi
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: config, mountPath: /config, readOnly: true }
            - { name: own-certs, mountPath: /certs, readOnly: true }
            - { name: token, mountPath: /token, readOnly: true }
      volumes:
        - name: config
          configMap: { name: flotilla }
        - name: certs
          secret:
            secretName: "certs"
        - name: own-certs
          emptyDir: { medium: Memory }
        - name: token
          secret: { secretName: "token" }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 2Gi }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: broker
  labels: { app.kubernetes.io/name: flotilla, app.kubernetes.io/instance: "flotilla" }
spec:
  serviceName: broker
  replicas: 3
  # The number of a pod is its node id.
  ordinals: { start: 1 }
  # No pod gets ready without a majority, so all must start together.
  podManagementPolicy: Parallel
  # RollingUpdate would ignore the disruption budget. The Job or the script `roll` replaces the pods.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: { app: flotilla-broker }
  template:
    metadata:
      annotations:
        checksum/config: 9e849a6198bfa4a373a848140e3c1ccb9a14537bf7d0eda4e2d580e8d736f6a9
        kubectl.kubernetes.io/default-container: broker
      labels:
        app: flotilla-broker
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
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          # Without minDomains, the pod of a drained machine would join another pod, and stay there.
          # The number is the most pods that the StatefulSet can ever have. Only the present pods need machines.
          minDomains: 100
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { app: flotilla-broker }
      initContainers:
        # The server sees only its own key. These copy the files before the start, and after each renewal.
        - name: copy-certs
          image: localhost/flotilla:0.1.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [flotilla, certs, copy, $(FLOTILLA_ID), --dir=/all-certs, --to=/certs]
          env:
            - name: FLOTILLA_ID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
          resources:
            limits:
              memory: 64Mi
            requests:
              cpu: 10m
              memory: 16Mi
          volumeMounts:
            - { name: certs, mountPath: /all-certs, readOnly: true }
            - { name: own-certs, mountPath: /certs }
        - name: watch-certs
          image: localhost/flotilla:0.1.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [flotilla, certs, copy, $(FLOTILLA_ID), --dir=/all-certs, --to=/certs, --watch]
          restartPolicy: Always
          env:
            - name: FLOTILLA_ID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
          resources:
            limits:
              memory: 64Mi
            requests:
              cpu: 10m
              memory: 16Mi
          volumeMounts:
            - { name: certs, mountPath: /all-certs, readOnly: true }
            - { name: own-certs, mountPath: /certs }
      containers:
        - name: broker
          image: localhost/flotilla:0.1.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [flotilla, serve, --config=/config/flotilla.toml]
          env:
            - name: FLOTILLA_ID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
            - name: NAMESPACE
              valueFrom:
                fieldRef: { fieldPath: metadata.namespace }
            - { name: FLOTILLA_ROLE, value: broker }
            - { name: FLOTILLA_HOST, value: "broker-$(FLOTILLA_ID).$(NAMESPACE).svc" }
            - { name: FLOTILLA_ADVERTISE_PEER, value: "broker-$(FLOTILLA_ID)" }
          ports:
            - { name: https, containerPort: 8001 }
            - { name: kafka, containerPort: 9092 }
            - { name: peers, containerPort: 7001 }
          # No liveness probe: a node exits if it cannot continue, and /healthz also fails if other nodes are down.
          readinessProbe:
            httpGet: { path: /readyz, port: https, scheme: HTTPS }
            # DNS caches may still give other nodes the old address of this pod.
            initialDelaySeconds: 35
            periodSeconds: 2
            timeoutSeconds: 2
            successThreshold: 3
            failureThreshold: 3
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 250m
              memory: 1Gi
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: config, mountPath: /config, readOnly: true }
            - { name: own-certs, mountPath: /certs, readOnly: true }
      volumes:
        - name: config
          configMap: { name: flotilla }
        - name: certs
          secret:
            secretName: "certs"
        - name: own-certs
          emptyDir: { medium: Memory }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
