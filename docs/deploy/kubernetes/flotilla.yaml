# Generated from docs/deploy/chart by `UPDATE_DOCS=1 .ci/package chart`. See docs/operate/kubernetes.md.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: manager
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: flotilla-manager }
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
# The config file of all nodes. Variables add what differs between the pods.
apiVersion: v1
kind: ConfigMap
metadata:
  name: flotilla
data:
  flotilla.toml: |
    managers = ["101=manager-101.manager", "102=manager-102.manager", "103=manager-103.manager"]
    data = "/data"
    certs = "/certs"
    token-file = "/token/admin-token"
    auto-create-topics = false
---
# This address outlives the pod, whose old address clients may still have cached.
apiVersion: v1
kind: Service
metadata:
  name: broker-1
spec:
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: broker-1 }
  ports: [{ name: peers, port: 7001 }, { name: kafka, port: 9092 }, { name: https, port: 8001 }]
---
# This address outlives the pod, whose old address clients may still have cached.
apiVersion: v1
kind: Service
metadata:
  name: broker-2
spec:
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: broker-2 }
  ports: [{ name: peers, port: 7001 }, { name: kafka, port: 9092 }, { name: https, port: 8001 }]
---
# This address outlives the pod, whose old address clients may still have cached.
apiVersion: v1
kind: Service
metadata:
  name: broker-3
spec:
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: broker-3 }
  ports: [{ name: peers, port: 7001 }, { name: kafka, port: 9092 }, { name: https, port: 8001 }]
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
    - { name: https, port: 8101 }
    - { name: peers, port: 7101 }
---
apiVersion: v1
kind: Service
metadata:
  name: broker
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
spec:
  serviceName: manager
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
      annotations:
        checksum/config: "9e849a6198bfa4a373a848140e3c1ccb9a14537bf7d0eda4e2d580e8d736f6a9"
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
          # Without minDomains, the pod of a drained machine would join another pod, and stay there.
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { app: flotilla-manager }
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
            - { name: certs, mountPath: /certs/ca.pem, subPath: ca.pem, readOnly: true }
            # A mountPath cannot contain a variable, so the pod's own two files appear under every node's name.
            - { name: certs, mountPath: /certs/node-101.pem, subPathExpr: node-$(FLOTILLA_ID).pem, readOnly: true }
            - { name: certs, mountPath: /certs/node-101.key, subPathExpr: node-$(FLOTILLA_ID).key, readOnly: true }
            - { name: certs, mountPath: /certs/node-102.pem, subPathExpr: node-$(FLOTILLA_ID).pem, readOnly: true }
            - { name: certs, mountPath: /certs/node-102.key, subPathExpr: node-$(FLOTILLA_ID).key, readOnly: true }
            - { name: certs, mountPath: /certs/node-103.pem, subPathExpr: node-$(FLOTILLA_ID).pem, readOnly: true }
            - { name: certs, mountPath: /certs/node-103.key, subPathExpr: node-$(FLOTILLA_ID).key, readOnly: true }
            - { name: token, mountPath: /token, readOnly: true }
      volumes:
        - name: config
          configMap: { name: flotilla }
        - name: certs
          secret:
            secretName: "certs"
            items:
              - { key: ca.pem, path: ca.pem }
              - { key: node-101.pem, path: node-101.pem }
              - { key: node-101.key, path: node-101.key }
              - { key: node-102.pem, path: node-102.pem }
              - { key: node-102.key, path: node-102.key }
              - { key: node-103.pem, path: node-103.pem }
              - { key: node-103.key, path: node-103.key }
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
spec:
  serviceName: broker
  replicas: 3
  # The number of a pod is its node id.
  ordinals: { start: 1 }
  # No pod gets ready without a majority, so all must start together.
  podManagementPolicy: Parallel
  # RollingUpdate would ignore the disruption budget. The script `roll` replaces the pods.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: { app: flotilla-broker }
  template:
    metadata:
      labels: { app: flotilla-broker }
      annotations:
        checksum/config: "9e849a6198bfa4a373a848140e3c1ccb9a14537bf7d0eda4e2d580e8d736f6a9"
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
          # Without minDomains, the pod of a drained machine would join another pod, and stay there.
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { app: flotilla-broker }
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
            - { name: certs, mountPath: /certs/ca.pem, subPath: ca.pem, readOnly: true }
            # A mountPath cannot contain a variable, so the pod's own two files appear under every node's name.
            - { name: certs, mountPath: /certs/node-1.pem, subPathExpr: node-$(FLOTILLA_ID).pem, readOnly: true }
            - { name: certs, mountPath: /certs/node-1.key, subPathExpr: node-$(FLOTILLA_ID).key, readOnly: true }
            - { name: certs, mountPath: /certs/node-2.pem, subPathExpr: node-$(FLOTILLA_ID).pem, readOnly: true }
            - { name: certs, mountPath: /certs/node-2.key, subPathExpr: node-$(FLOTILLA_ID).key, readOnly: true }
            - { name: certs, mountPath: /certs/node-3.pem, subPathExpr: node-$(FLOTILLA_ID).pem, readOnly: true }
            - { name: certs, mountPath: /certs/node-3.key, subPathExpr: node-$(FLOTILLA_ID).key, readOnly: true }
      volumes:
        - name: config
          configMap: { name: flotilla }
        - name: certs
          secret:
            secretName: "certs"
            items:
              - { key: ca.pem, path: ca.pem }
              - { key: node-1.pem, path: node-1.pem }
              - { key: node-1.key, path: node-1.key }
              - { key: node-2.pem, path: node-2.pem }
              - { key: node-2.key, path: node-2.key }
              - { key: node-3.pem, path: node-3.pem }
              - { key: node-3.key, path: node-3.key }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
