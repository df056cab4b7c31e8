{{- $name := include "tanist.name" . }}
{{- $scheme := ternary "https" "http" .Values.http.tls }}
{{- $from := .Values.restoreFrom | default "" | toString }}
{{- if not (has $from (list "" "backup" "1" "2" "3")) }}
{{- fail "restoreFrom must be empty, backup, or the number of the node that still has its data" }}
{{- end }}
{{- /* Two nodes with old data would return as a second trio, which is not paused. */}}
{{- range $node := list 1 2 3 }}
{{- $claim := printf "data-%s-%d" $name $node }}
{{- if and $from (ne (toString $node) (replace "backup" "1" $from)) (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim) }}
{{- fail (printf "restoreFrom is set, but the claim %s still exists: follow docs/guides/backups.md" $claim) }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "tanist.labels" . | nindent 4 }}
spec:
  # A restore runs on one node. The other two would begin an empty trio meanwhile.
  replicas: {{ if $from }}1{{ else }}3{{ end }}
  ordinals:
    start: {{ atoi $from | default 1 }}
  minReadySeconds: {{ .Values.minReadySeconds }}
  serviceName: {{ $name }}-nodes
  # Two nodes must run before Tanist has a majority.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "tanist.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tanist.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        checksum/config: {{ include (print $.Template.BasePath "/config.yaml") . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "tanist.serviceAccount" . }}
      automountServiceAccountToken: {{ .Values.serviceAccount.mountToken }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ .Values.topologyKey }}
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" .Values.requireZones }}
          labelSelector:
            matchLabels: {{- include "tanist.selector" . | nindent 14 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "tanist.selector" . | nindent 20 }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      initContainers:
        # Prepares an empty volume. Later, this changes nothing.
        - name: prepare
          {{- include "tanist.container" . | nindent 10 }}
          {{- if eq $from "backup" }}
          args: [node, restore, "-", --if-needed, --old-nodes-stopped, --config, /etc/tanist/tanist.toml]
          stdin: true
          stdinOnce: true
          {{- else if $from }}
          args: [node, recover, --if-needed, --old-nodes-stopped, --config, /etc/tanist/tanist.toml]
          {{- else }}
          args: [node, init, --if-needed, --config, /etc/tanist/tanist.toml]
          {{- end }}
      containers:
        - name: tanist
          {{- include "tanist.container" . | nindent 10 }}
          args: [run, --config, /etc/tanist/tanist.toml]
          ports:
            - { name: nodes, containerPort: 7401 }
            - { name: http, containerPort: 7403 }
          livenessProbe:
            httpGet: { path: /livez, port: http, scheme: {{ $scheme | upper }} }
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme | upper }} }
            periodSeconds: 5
      volumes:
        - name: config
          configMap: { name: {{ $name }} }
        - name: nodes
          secret: { secretName: {{ .Values.nodesSecret }}, defaultMode: 0440 }
        {{- range $number, $secret := .Values.secrets }}
        - name: secret-{{ $number }}
          secret: { secretName: {{ $secret | quote }}, defaultMode: 0440 }
        {{- end }}
        - name: run
          emptyDir: {}
        # A backup is checked here before it leaves the pod.
        - name: tmp
          emptyDir: {}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.storage.size }} }
{{- define "tanist.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
env:
  - name: TANIST__NODE__ID
    valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
  - name: TANIST__NODE__TLS__CERT
    value: /etc/tanist/nodes/node-$(TANIST__NODE__ID).crt
  - name: TANIST__NODE__TLS__KEY
    value: /etc/tanist/nodes/node-$(TANIST__NODE__ID).key
  {{- with .Values.env }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with .Values.envFrom }}
envFrom: {{- toYaml . | nindent 2 }}
{{- end }}
volumeMounts:
  - { name: config, mountPath: /etc/tanist/tanist.toml, subPath: tanist.toml }
  - { name: nodes, mountPath: /etc/tanist/nodes, readOnly: true }
  {{- range $number, $secret := .Values.secrets }}
  - { name: secret-{{ $number }}, mountPath: /etc/tanist/secrets/{{ $secret }}, readOnly: true }
  {{- end }}
  - { name: run, mountPath: /run/tanist }
  - { name: data, mountPath: /var/lib/tanist }
  - { name: tmp, mountPath: /tmp }
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
