# The chart's values with their defaults. docs/operate/kubernetes.md is the guide.

# `cluster` runs managers and brokers in separate pods. `single` runs both in the pod broker-1, and ignores
# brokers.replicas and the section `managers`. The mode cannot change after the installation.
mode: cluster

# The DNS domain of the Kubernetes cluster. HTTP clients can use the long names, such as broker.dev.svc.cluster.local.
clusterDomain: cluster.local

image:
  repository: localhost/flotilla
  # Default: the chart's appVersion.
  tag: ""
  # For example: [{ name: registry-login }]
  pullSecrets: []
  pullPolicy: ""
  # A parent chart's global.imageRegistry and global.imagePullSecrets apply too.

# After each installation, upgrade and rollback of a cluster, the Job `roll` replaces the outdated pods one at a time, and
# waits until the cluster is available.
updates:
  # With false, Helm neither restarts nor checks the pods. Run the script docs/deploy/kubernetes/roll instead.
  automatic: true
  # The Job gives up after this time. Each pod needs about a minute, plus the time to catch up.
  deadlineSeconds: 3600
  # Default: managers.resources.
  resources: {}

# Labels, annotations and fields for every pod, such as affinity, nodeSelector or priorityClassName. The same field in
# the sections managers and brokers takes precedence. On OpenShift, set fsGroup to null.
podTemplate:
  metadata:
    labels: {}
    annotations: {}
  spec:
    securityContext:
      runAsNonRoot: true
      fsGroup: 900
      fsGroupChangePolicy: OnRootMismatch
      seccompProfile: { type: RuntimeDefault }

# Keys of the config file of all nodes: see docs/reference/configuration.md.
settings:
  auto-create-topics: false

managers:
  # 3 or 5. The chart cannot change the number after the installation.
  replicas: 3
  # The secret that contains the key admin-token.
  tokenSecret: token
  storage: 2Gi
  storageClass: ""
  resources:
    requests: { cpu: 100m, memory: 256Mi }
  # These values have the same form as in a pod. A variable replaces the chart's variable with the same name.
  serviceAccountName: ""
  nodeSelector: {}
  tolerations: []
  env: []
  volumes: []
  volumeMounts: []

brokers:
  # At least 3. Before you lower the number, drain and decommission the brokers with the highest ids.
  replicas: 3
  storage: 20Gi
  storageClass: ""
  resources:
    requests: { cpu: 250m, memory: 1Gi }
    # The broker sizes its pools by this limit. Without a limit, the broker plans with the machine's whole memory.
    limits: { memory: 2Gi }
  serviceAccountName: ""
  nodeSelector: {}
  tolerations: []
  env: []
  volumes: []
  volumeMounts: []

# Never put two brokers, or two managers, on one machine. A pod stays pending until a machine is free.
separateMachines: true

# A new pod of a cluster is not ready before this time, because DNS caches may still return the pod's old address.
# CoreDNS usually caches for 30 seconds.
readinessDelaySeconds: 35

zones:
  # Spread the pods over at least three zones.
  spread: false
  # Use each broker's zone as its rack. Kubernetes must copy the zone to the pod's labels, as 1.35 and later do.
  racks: false
  # Set this if Kubernetes 1.34 runs with the feature gate PodTopologyLabelsAdmission.
  featureGate: false

tls:
  # With TLS, a new cluster requires a login. Without TLS, anyone who reaches a pod can change everything.
  enabled: true
  # The secret with ca.pem, and node-ID.pem and node-ID.key for each node, but without the CA's key. Not used with
  # cert-manager.
  secret: certs
  # For the containers copy-certs and watch-certs, which give each server of a cluster only its own key.
  resources:
    requests: { cpu: 10m, memory: 16Mi }
    limits: { memory: 64Mi }
  certManager:
    # For example: { name: flotilla-ca, kind: Issuer }. The issuer must write ca.crt, as a CA issuer does.
    # Use the issuer only for this cluster, because a client with a certificate from the issuer could pose as a node.
    issuerRef: {}
    duration: 8760h
    # The CAs that nodes trust, such as { kind: ConfigMap, name: flotilla-cas, key: ca.crt }. The kind may be Secret.
    # Default: ca.crt of the secret node-1-tls for brokers, and of node-101-tls for managers.
    trustBundle: {}

outside:
  # HOST:PORT for each broker, in the order of the ids. Each address must lead to the service broker-ID-outside.
  # Appending an address restarts no broker. Any other change restarts all brokers, one at a time.
  # Outside clients must log in, unless you set listeners.outside.login.
  addresses: []
  # LoadBalancer, NodePort or ClusterIP. With NodePort, PORT is the node port.
  serviceType: LoadBalancer
  annotations: {}
  # Further annotations by broker id, such as { "1": { external-dns.alpha.kubernetes.io/hostname: a.example } }.
  brokerAnnotations: {}
  loadBalancerSourceRanges: []

# Further listeners for Kafka clients, by name. Each has a port on the service broker-ID. For example:
#   plain: { port: 9095, tls: false, login: required }
#   apps: { port: 9093, certSecret: kafka-tls, clientCaSecret: clients-ca, login: certificate }
# certSecret has the keys tls.crt and tls.key, and clientCaSecret has ca.crt. `advertise`, such as
# "kafka-{id}.example.com:443", replaces the service's address. The listeners kafka and outside take no port.
listeners: {}

bucket:
  # For example: https://s3.eu-west-1.amazonaws.com/acme-backups/flotilla
  url: ""
  # The secret whose key `keys` contains the credentials, in the format of the setting bucket-keys.
  # For a cloud role, set brokers.serviceAccountName instead.
  keysSecret: ""

podMonitor:
  enabled: false
  # The labels by which your Prometheus selects PodMonitors.
  labels: {}
  # For the series of topics and groups: a secret with the keys username and password.
  loginSecret: ""

link:
  # Copy another cluster into this cluster. templates/link.yaml describes the secret that the link needs.
  enabled: false
  # The link's login at this cluster: a secret with the keys username and password.
  loginSecret: ""
  resources:
    requests: { cpu: 250m, memory: 256Mi }

# The last two sections describe pods that run once. Use them with `helm template --show-only`.
verify:
  enabled: false
  # The client's login: a secret with the keys username and password.
  loginSecret: ""
  # Default: managers.resources.
  resources: {}

recover:
  # The stopped pods whose volumes to mount. For example, the volume of broker-1 appears at /broker-1.
  pods: []
  # The arguments of `flotilla`, separated by spaces.
  command: ""
  # Default: brokers.resources.
  resources: {}
