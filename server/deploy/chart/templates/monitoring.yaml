{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "tuplet.name" . }}
  namespace: {{ .Values.serviceMonitor.namespace | default .Release.Namespace }}
  labels:
    {{- include "tuplet.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  namespaceSelector: { matchNames: [{{ .Release.Namespace }}] }
  selector:
    matchLabels:
      {{- include "tuplet.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - { port: http, path: /metrics, interval: {{ .Values.serviceMonitor.interval }} }
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "tuplet.name" . }}
  namespace: {{ .Values.prometheusRule.namespace | default .Release.Namespace }}
  labels:
    {{- include "tuplet.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- $rules := .Files.Get "files/alerts.yaml" }}
  {{- with .Values.prometheusRule.runbookUrl }}
  {{- $rules = $rules | replace "runbook: docs/reference/alerts.md" (printf "runbook_url: %s" .) }}
  {{- end }}
  {{- $rules | nindent 2 }}
{{- end }}
{{- if .Values.grafanaDashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "tuplet.name" . }}-dashboard
  labels:
    {{- include "tuplet.labels" . | nindent 4 }}
    {{- with .Values.grafanaDashboard.labels }}{{ toYaml . | nindent 4 }}{{ end }}
data:
  tuplet.json: {{ .Files.Get "files/dashboard.json" | quote }}
{{- end }}
