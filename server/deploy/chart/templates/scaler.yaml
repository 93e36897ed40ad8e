{{- if .Values.scaler.enabled }}
{{- $name := include "tuplet.name" . }}
{{- $hasTls := include "tuplet.clientsSecret" . }}
{{- if and (or $hasTls .Values.auth.enabled) (not (and $hasTls (has "scaler" .Values.tls.clients.users))) }}
{{- fail "scaler.enabled needs a certificate: enable tls.clients, and add scaler to tls.clients.users" }}
{{- end }}
# Tells KEDA how many jobs wait. It is the user `scaler`, and never the administrator.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-scaler
  labels: {{- include "tuplet.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "tuplet.scalerSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "tuplet.scalerSelector" . | nindent 8 }}
        {{- with .Values.commonLabels }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      automountServiceAccountToken: false
      imagePullSecrets: {{- toYaml .Values.imagePullSecrets | nindent 8 }}
      securityContext: {{- include "tuplet.podSecurityContext" . | nindent 8 }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      containers:
        - name: scaler
          image: {{ include "tuplet.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - scaler
            - --listen=0.0.0.0:7490
            - --server={{ ternary "tuplets" "tuplet" (ne $hasTls "") }}://{{ $name }}.{{ .Release.Namespace }}.svc
            {{- if $hasTls }}
            - --ca=/tuplet/ca.crt
            - --cert=/tuplet/tls.crt
            - --key=/tuplet/tls.key
            {{- end }}
            {{- if .Values.scaler.tlsSecret }}
            - --keda-tls=/keda
            {{- end }}
            {{- range .Values.scaler.allow }}
            - {{ printf "--allow=%s" . | quote }}
            {{- end }}
          ports: [{ name: keda, containerPort: 7490 }]
          resources:
            requests: { cpu: 50m, memory: 128Mi }
            limits: { memory: 256Mi }
          securityContext: {{- include "tuplet.securityContext" . | nindent 12 }}
      {{- $secrets := dict }}
      {{- if $hasTls }}{{ $_ := set $secrets "tuplet" (printf "%s-user-scaler" $name) }}{{ end }}
      {{- with .Values.scaler.tlsSecret }}{{ $_ := set $secrets "keda" . }}{{ end }}
      {{- if $secrets }}
          volumeMounts:
            {{- range $volume, $_ := $secrets }}
            - { name: {{ $volume }}, mountPath: /{{ $volume }}, readOnly: true }
            {{- end }}
      volumes:
        {{- range $volume, $secret := $secrets }}
        - name: {{ $volume }}
          secret: { secretName: {{ $secret | quote }} }
        {{- end }}
      {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-scaler
  labels:
    {{- include "tuplet.labels" . | nindent 4 }}
    app.kubernetes.io/component: scaler
spec:
  selector: {{- include "tuplet.scalerSelector" . | nindent 4 }}
  ports: [{ name: keda, port: 7490, targetPort: keda }]
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-scaler
  labels: {{- include "tuplet.labels" . | nindent 4 }}
spec:
  policyTypes: [Ingress]
  podSelector:
    matchLabels: {{- include "tuplet.scalerSelector" . | nindent 6 }}
  ingress:
    - ports: [{ port: keda }]
      from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: {{ .Values.scaler.kedaNamespace | quote }} }
{{- end }}
{{- end }}
