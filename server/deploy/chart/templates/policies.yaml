{{- if .Values.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "tuplet.name" . }}
  labels: {{- include "tuplet.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ .Values.podDisruptionBudget.maxUnavailable | default 1 }}
  selector:
    matchLabels: {{- include "tuplet.selector" . | nindent 6 }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "tuplet.name" . }}
  labels: {{- include "tuplet.labels" . | nindent 4 }}
spec:
  policyTypes: [Ingress]
  podSelector:
    matchLabels: {{- include "tuplet.selector" . | nindent 6 }}
  ingress:
    # The ranges are for the additional processes. They still run for a while after `processes` was lowered.
    - ports: [{ port: nodes }, { port: grpc }, { port: 7502, endPort: 7532 }, { port: 7552, endPort: 7582 }]
      from:
        - podSelector:
            matchLabels: {{- include "tuplet.selector" . | nindent 14 }}
    - ports: [{ port: grpc }, { port: 7502, endPort: 7532 }]
      {{- with .Values.networkPolicy.clients }}
      from:
        {{- toYaml . | nindent 8 }}
        {{- if or $.Values.apply $.Values.upgradeCheck }}
        - podSelector:
            matchLabels: {{- include "tuplet.jobSelector" $ | nindent 14 }}
        {{- end }}
        {{- if $.Values.scaler.enabled }}
        - podSelector:
            matchLabels: {{- include "tuplet.scalerSelector" $ | nindent 14 }}
        {{- end }}
      {{- end }}
    # Probes are always allowed, because they come from the pod's own machine.
    - ports: [{ port: http }]
      from:
        {{- if .Values.networkPolicy.monitoring }}
        {{- toYaml .Values.networkPolicy.monitoring | nindent 8 }}
        {{- else }}
        - namespaceSelector: {}
          podSelector: { matchLabels: { app.kubernetes.io/name: prometheus } }
        {{- end }}
{{- end }}
