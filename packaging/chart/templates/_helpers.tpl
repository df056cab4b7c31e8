{{- define "tanist.name" -}}
{{- .Release.Name | trunc 50 | trimSuffix "-" -}}
{{- end }}

{{- define "tanist.selector" -}}
app.kubernetes.io/name: tanist
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "tanist.labels" -}}
{{ include "tanist.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "tanist.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (ternary (include "tanist.name" .) "default" .Values.serviceAccount.create) -}}
{{- end }}

{{- define "tanist.cluster" -}}
{{- $line := regexFind `(?m)^\s*(alerts\.|alerts\s*=\s*\{.*\b)?cluster\s*=\s*["'][^"']*` .Values.settings -}}
{{- .Values.serviceMonitor.cluster | default (regexSplit `["']` $line -1 | last) | default "kafka" -}}
{{- end }}
