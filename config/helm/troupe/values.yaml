# Required: the release's image, or that of `scripts/package.sh image`, in your registry, with its tag.
image: ""
# Any image whose entry point is kubectl. It stores the keys and the workers' token in Secrets.
kubectlImage: rancher/kubectl:v1.35.0
imagePullSecrets: []

# A Secret with ca.pem, ca-key.pem, secrets.key and admin-token. If empty, a Job creates one, once.
existingSecret: ""

# The Service for pages, the API and webhooks: HTTPS on port 7070.
serviceType: ClusterIP

peers:
  # 1, 3 or 5. Peers that you add after the first start need join tokens.
  replicas: 3
  # The volume of each peer. Kubernetes refuses later changes. An empty class is the default one.
  storage: 50Gi
  storageClass: ""
  # The text of troupe.toml. The chart overrides names, addresses, slots and the paths of keys.
  config: ""
  # More names for the peers' own certificate, such as that of a load balancer. It always has the Service's.
  otherNames: []
  # A Secret to mount at /etc/troupe/files, for settings such as github_app.key_file.
  filesSecret: ""
  env: []
  resources:
    requests: { cpu: 500m, memory: 1Gi }
  # The peers' own service account, as for a cloud identity. With annotations the chart creates it, by default as
  # RELEASE-peer. A name alone selects an existing one. With neither, peers use the namespace's default, as workers do.
  serviceAccount:
    name: ""
    annotations: {}
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []

workers:
  pool: kubernetes
  # none keeps `min` workers. hpa and keda follow the demand up to `max`, and only keda scales to zero.
  autoscaler: none
  min: 1
  max: 10
  # How long the demand must stay lower before an autoscaler removes workers.
  idleSeconds: 300
  # How long a stopping worker waits for its jobs. Those that take longer are lost, and run again if that is safe.
  # This covers a job's default time limit of 6 hours, and the time that it then gets to clean up.
  stopSeconds: 22200
  # If empty, a pool keeps its labels. A new one gets GitHub's for the architecture in nodeSelector, or else that of the peers.
  labels: []
  # What each worker offers to jobs. Its engine requests this CPU and memory from Kubernetes.
  slots: 1
  cpuMillis: 2000
  memoryMib: 4096
  engine:
    image: docker:28-dind
    # More arguments for dockerd.
    args: []
  # The following values are as for peers. The resources are those of the worker's own process.
  config: ""
  filesSecret: ""
  env: []
  resources:
    requests: { cpu: 100m, memory: 256Mi }
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
