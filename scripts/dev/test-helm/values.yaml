# The chart of release 0.5 takes these values too.
image: registry.test:5000/troupe:new
kubectlImage: registry.test:5000/kubectl:1
peers:
  # All pods must fit on two cores.
  resources: { requests: { cpu: 150m, memory: 256Mi } }
  config: |
    actions = { source = "http://127.0.0.1:9", node_url = "", node_musl_url = "" }
    # The test plays an Ingress that sends plain HTTP.
    http.proxies = ["10.244.0.1"]
    image.base = "registry.test:5000/base:1"
    # Development builds that share two cores with Kubernetes miss heartbeats.
    raft = { log_segment_mib = 1, heartbeat_ms = 500, election_ms = 3000 }
    runner.engine_image = "127.0.0.1:9/none"
    runner.images.ubuntu-slim = "registry.test:5000/runner:1"
workers:
  cpuMillis: 500
  memoryMib: 1536
  resources: { requests: { cpu: 10m } }
  engine:
    image: registry.test:5000/dind:1
    args: ["--insecure-registry=registry.test:5000"]
