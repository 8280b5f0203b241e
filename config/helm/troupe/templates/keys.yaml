{{- /*
A Job creates the Secret, and no manifest holds it. So no upgrade, rollback or sync can replace or delete the keys.
*/}}
{{- define "troupe.keysJob" -}}
activeDeadlineSeconds: 3600
template:
  metadata:
    labels: {{ include "troupe.labels" (list . "keys") }}
  spec:
    {{- include "troupe.podSettings" (list . .Values.peers) | nindent 4 }}
    restartPolicy: Never
    serviceAccountName: {{ include "troupe.keysSecret" . }}
    securityContext:
      {{- include "troupe.unprivilegedPod" . | nindent 6 }}
    initContainers:
      - name: create
        image: {{ include "troupe.image" . }}
        command:
          - sh
          - -c
          - |
            {{- .Files.Get "files/create-keys.sh" | trim | nindent 12 }}
        env:
          - { name: SECRET, value: {{ include "troupe.keysSecret" . }} }
        securityContext: {{ include "troupe.unprivilegedContainer" . }}
        volumeMounts:
          - { name: tmp, mountPath: /tmp }
          - { name: keys, mountPath: /etc/troupe/keys }
    containers:
      - name: store
        image: {{ quote .Values.kubectlImage }}
        args: [create, --filename=/tmp/object.yaml, --validate=false]
        securityContext: {{ include "troupe.unprivilegedContainer" . }}
        volumeMounts:
          - { name: tmp, mountPath: /tmp }
    volumes:
      - { name: tmp, emptyDir: { medium: Memory } }
      - name: keys
        secret: { secretName: {{ include "troupe.keysSecret" . }}, optional: true, items: [{ key: ca.pem, path: ca.pem }] }
{{- end }}
{{- if not .Values.existingSecret }}
{{- $name := include "troupe.keysSecret" . }}
{{- $labels := include "troupe.labels" (list . "keys") }}
{{- $job := include "troupe.keysJob" . }}
{{- $hasVolumes := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-peer-0" (include "troupe.name" .)) }}
{{- if and $hasVolumes (not (lookup "v1" "Secret" .Release.Namespace $name)) }}
{{- fail (printf "the peers have volumes, but the Secret %s is missing: restore it, or set existingSecret. If they have never started, delete the volumes" $name) }}
{{- end }}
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
  - { apiGroups: [""], resources: [secrets], verbs: [create] }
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
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ sha256sum $job | trunc 8 }}
  labels: {{ $labels }}
spec:
  {{- $job | nindent 2 }}
{{- end }}
