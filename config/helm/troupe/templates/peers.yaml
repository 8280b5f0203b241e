{{- $name := include "troupe.name" . }}
{{- $labels := include "troupe.labels" (list . "peer") }}
{{- $peers := .Values.peers }}
{{- $domain := printf "%s.svc" .Release.Namespace }}
{{- $seeds := list }}
{{- range until (int $peers.replicas) }}
{{- $seeds = append $seeds (printf "%s-peer-%d.%s:7071" $name . $domain) }}
{{- end }}
{{- /* `helm upgrade --reuse-values` does not add values that the installed chart lacks. */}}
{{- $account := $peers.serviceAccount | default dict }}
{{- $accountName := $account.name }}
{{- with $account.annotations }}
{{- $accountName = $accountName | default (printf "%s-peer" $name) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote $accountName }}
  labels: {{ $labels }}
  annotations: {{ toJson . }}
---
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  type: {{ .Values.serviceType }}
  selector: {{ $labels }}
  ports:
    - { name: http, port: 7070, targetPort: http }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peer
  labels: {{ $labels }}
spec:
  clusterIP: None
  # Peers become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - { name: cluster, port: 7071, targetPort: cluster }
    - { name: metrics, port: 7072, targetPort: metrics }
{{- range until (int $peers.replicas) }}
---
# Gives a peer an address that outlives its pod. Name servers keep a pod's old address for so long that an upgrade
# would lose the majority.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peer-{{ . }}
  labels: {{ $labels }}
spec:
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: {{ $name }}-peer-{{ . }} }
  ports:
    - { name: http, port: 7070, targetPort: http }
    - { name: cluster, port: 7071, targetPort: cluster }
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-peer
  labels: {{ $labels }}
data:
  troupe.toml: {{ quote $peers.config }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-peer
  labels: {{ $labels }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $labels }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-peer
  labels: {{ $labels }}
spec:
  serviceName: {{ $name }}-peer
  replicas: {{ $peers.replicas }}
  # No peer is ready without a majority. Upgrades still replace one at a time.
  podManagementPolicy: Parallel
  # Gives a restarted peer time to catch up before the next one stops.
  minReadySeconds: 10
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ merge (fromJson $labels) ($peers.podLabels | default dict) | toJson }}
      annotations: {{ include "troupe.nodeAnnotations" $peers }}
    spec:
      {{- include "troupe.podSettings" (list . $peers) | nindent 6 }}
      {{- with $accountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      # The pod's first process then reaps orphans, as with `docker run --init`.
      shareProcessNamespace: true
      securityContext:
        {{- include "troupe.unprivilegedPod" . | nindent 8 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels: {{ $labels }}
            {{- end }}
      containers:
        - name: troupe
          image: {{ include "troupe.image" . }}
          command:
            - sh
            - -c
            - |
              {{- .Files.Get "files/start-peer.sh" | trim | nindent 14 }}
          env:
            {{- include "troupe.nodeEnv" $peers | nindent 12 }}
            - { name: TROUPE_NODE__SLOTS, value: "0" }
            # A node registers only once its executor answers. Without slots, this one runs nothing.
            - { name: TROUPE_RUNNER__EXECUTOR, value: fake }
            - { name: TROUPE_HTTP__ADVERTISE, value: "$(TROUPE_NODE__NAME).{{ $domain }}:7070" }
            - { name: TROUPE_HTTP__OTHER_NAMES, value: {{ printf "%s.%s" $name $domain | append ($peers.otherNames | default list) | toJson | quote }} }
            - { name: TROUPE_CLUSTER__LISTEN, value: "0.0.0.0:7071" }
            - { name: TROUPE_CLUSTER__ADVERTISE, value: "$(TROUPE_NODE__NAME).{{ $domain }}:7071" }
            - { name: TROUPE_CLUSTER__SEEDS, value: {{ toJson $seeds | quote }} }
            - { name: TROUPE_CLUSTER__BOOTSTRAP_EXPECT, value: {{ quote $peers.replicas }} }
            - { name: TROUPE_CLUSTER__CA, value: /etc/troupe/keys/ca.pem }
            - { name: TROUPE_CLUSTER__CA_KEY, value: /etc/troupe/keys/ca-key.pem }
            - { name: TROUPE_CLUSTER__CERT, value: "/run/troupe/$(TROUPE_NODE__NAME).pem" }
            - { name: TROUPE_CLUSTER__KEY, value: "/run/troupe/$(TROUPE_NODE__NAME)-key.pem" }
            - { name: TROUPE_CLUSTER__MANAGES_KEYS, value: "true" }
            - { name: TROUPE_SECRETS__KEY_FILE, value: /etc/troupe/keys/secrets.key }
          ports:
            - { name: http, containerPort: 7070 }
            - { name: cluster, containerPort: 7071 }
            - { name: metrics, containerPort: 7072 }
          # For its first seconds, a restarted peer answers as ready even if the leader cannot reach it.
          {{- include "troupe.probes" (ternary 0 10 (eq (int $peers.replicas) 1)) | nindent 10 }}
          # The Service still sends requests here for a moment, and forges do not repeat a refused webhook.
          lifecycle:
            preStop:
              exec: { command: [sleep, "5"] }
          resources: {{ toJson $peers.resources }}
          securityContext: {{ include "troupe.unprivilegedContainer" . }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/troupe }
            - { name: config, mountPath: /etc/troupe/config }
            - { name: keys, mountPath: /etc/troupe/keys }
            - { name: join, mountPath: /etc/troupe/join }
            - { name: certificate, mountPath: /run/troupe }
            - { name: tmp, mountPath: /tmp }
            {{- if $peers.filesSecret }}
            - { name: files, mountPath: /etc/troupe/files }
            {{- end }}
      volumes:
        - { name: config, configMap: { name: {{ $name }}-peer } }
        - { name: keys, secret: { secretName: {{ include "troupe.keysSecret" . | quote }}, defaultMode: 0440 } }
        - { name: join, secret: { secretName: {{ $name }}-join, defaultMode: 0440, optional: true } }
        - { name: certificate, emptyDir: { medium: Memory } }
        - { name: tmp, emptyDir: {} }
        {{- with $peers.filesSecret }}
        - { name: files, secret: { secretName: {{ quote . }}, defaultMode: 0440 } }
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $peers.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ quote $peers.storage }} }
