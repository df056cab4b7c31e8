{{- $name := include "tanist.name" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "tanist.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  # Without a majority, no node is ready. People need the web page then more than ever.
  publishNotReadyAddresses: true
  # People are signed in at one node.
  sessionAffinity: ClientIP
  selector: {{- include "tanist.selector" . | nindent 4 }}
  ports:
    - { name: http, port: 7403, targetPort: http }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "tanist.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes that are not ready must find each other, or they would never become ready.
  publishNotReadyAddresses: true
  selector: {{- include "tanist.selector" . | nindent 4 }}
  ports:
    - { name: nodes, port: 7401, targetPort: nodes }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "tanist.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "tanist.selector" . | nindent 6 }}
