{{- $name := include "tanist.name" . }}
{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- merge (include "tanist.labels" . | fromYaml) .Values.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "tanist.selector" . | nindent 6 }}
  endpoints:
    - port: http
      scheme: {{ ternary "https" "http" .Values.http.tls }}
      {{- if .Values.http.tls }}
      {{- $_ := required "With http.tls, set serviceMonitor.tlsConfig.serverName to a name in the certificate api.tls.cert" .Values.serviceMonitor.tlsConfig.serverName }}
      tlsConfig: {{- toYaml .Values.serviceMonitor.tlsConfig | nindent 8 }}
      {{- end }}
      # Tanist's silences and the inhibitions need this label.
      relabelings:
        - targetLabel: cluster
          replacement: {{ include "tanist.cluster" . | quote }}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- merge (include "tanist.labels" . | fromYaml) .Values.prometheusRule.labels | toYaml | nindent 4 }}
spec: {{- .Files.Get "files/tanist-rules.yml" | nindent 2 }}
{{- end }}
{{- if .Values.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels: {{- merge (include "tanist.labels" . | fromYaml) .Values.dashboard.labels | toYaml | nindent 4 }}
data:
  tanist-dashboard.json: {{ .Files.Get "files/tanist-dashboard.json" | toJson }}
{{- end }}
