{{- /* Only a running cluster can create tokens. A Job asks it at each install and upgrade, and a CronJob before they expire. */}}
{{- define "troupe.tokensJob" -}}
{{- $workers := .Values.workers -}}
activeDeadlineSeconds: 3600
template:
  metadata:
    labels: {{ include "troupe.labels" (list . "tokens") }}
  spec:
    {{- include "troupe.podSettings" (list . .Values.peers) | nindent 4 }}
    restartPolicy: Never
    serviceAccountName: {{ include "troupe.name" . }}-tokens
    securityContext:
      {{- include "troupe.unprivilegedPod" . | nindent 6 }}
    initContainers:
      - name: create
        image: {{ include "troupe.image" . }}
        command:
          - sh
          - -c
          - |
            {{- .Files.Get "files/create-tokens.sh" | trim | nindent 12 }}
          - create-tokens
        args:
          - --min={{ int $workers.min }}
          - --max={{ int $workers.max }}
          {{- $architecture := get $workers.nodeSelector "kubernetes.io/arch" }}
          {{- if $workers.labels }}
          - {{ join "," $workers.labels | printf "--labels=%s" | quote }}
          {{- else if $architecture }}
          - {{ printf "--attributes=arch=%s" $architecture | quote }}
          {{- end }}
          - --slots={{ int $workers.slots }}
          - --cpu-millis={{ int $workers.cpuMillis }}
          - --memory-mib={{ int $workers.memoryMib }}
        env:
          - { name: POOL, value: {{ quote $workers.pool }} }
          - { name: AUTOSCALER, value: {{ $workers.autoscaler }} }
          - { name: WORKER_KEY, value: {{ include "troupe.workerKey" . }} }
          - { name: TROUPE_ADDR, value: {{ include "troupe.url" . | quote }} }
          - { name: TROUPE_CA_CERT, value: /etc/troupe/ca/ca.pem }
          - name: TROUPE_TOKEN
            valueFrom:
              secretKeyRef: { name: {{ include "troupe.keysSecret" . | quote }}, key: admin-token }
        securityContext: {{ include "troupe.unprivilegedContainer" . }}
        volumeMounts:
          - { name: tmp, mountPath: /tmp }
          - { name: ca, mountPath: /etc/troupe/ca }
    containers:
      - name: store
        image: {{ quote .Values.kubectlImage }}
        args: [patch, secret, {{ include "troupe.name" . }}-tokens, --type=merge, --patch-file=/tmp/patch.json]
        securityContext: {{ include "troupe.unprivilegedContainer" . }}
        volumeMounts:
          - { name: tmp, mountPath: /tmp }
    volumes:
      - { name: tmp, emptyDir: { medium: Memory } }
      - name: ca
        secret: { secretName: {{ include "troupe.keysSecret" . | quote }}, items: [{ key: ca.pem, path: ca.pem }] }
{{- end }}
{{- $name := printf "%s-tokens" (include "troupe.name" .) }}
{{- $labels := include "troupe.labels" (list . "tokens") }}
{{- $job := include "troupe.tokensJob" . }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
rules:
  - { apiGroups: [""], resources: [secrets], resourceNames: [{{ $name }}], verbs: [get, patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }
---
# Not a hook: with --wait, Helm would run it only after the workers are ready, and they need its token.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ print .Release.Revision $job | sha256sum | trunc 8 }}
  labels: {{ $labels }}
spec:
  {{- $job | nindent 2 }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  schedule: "@monthly"
  jobTemplate:
    spec:
      {{- $job | nindent 6 }}
