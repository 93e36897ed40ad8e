{{- define "tuplet.name" -}}
{{- $chart := .Values.nameOverride | default "tuplet" -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name $chart) (contains $chart .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{- define "tuplet.selector" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default "tuplet" }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "tuplet.labels" -}}
{{ include "tuplet.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Where pods find each other: POD.NAME-nodes.NAMESPACE.svc */}}
{{- define "tuplet.domain" -}}
{{ include "tuplet.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end -}}

{{- define "tuplet.serviceAccount" -}}
{{ .Values.serviceAccount.name | default (include "tuplet.name" .) }}
{{- end -}}

{{- define "tuplet.nodesSecret" -}}
{{ .Values.tls.nodes.existingSecret | default (printf "%s-nodes" (include "tuplet.name" .)) }}
{{- end -}}

{{/* Empty: clients connect without TLS. */}}
{{- define "tuplet.clientsSecret" -}}
{{- if .Values.tls.clients.enabled -}}
{{ .Values.tls.clients.existingSecret | default (printf "%s-clients" (include "tuplet.name" .)) }}
{{- end -}}
{{- end -}}

{{/* Whether clients can have certificates: the option --client-auth. */}}
{{- define "tuplet.clientAuth" -}}
{{- $clients := .Values.tls.clients -}}
{{- $isOwnCa := and $clients.enabled (not $clients.existingSecret) (not $clients.issuerRef) -}}
{{ $clients.clientAuth | default (ternary "optional" "none" $isOwnCa) }}
{{- end -}}

{{/* Empty: without access control. */}}
{{- define "tuplet.adminSecret" -}}
{{- if .Values.auth.enabled -}}
{{ .Values.auth.existingSecret | default (printf "%s-admin" (include "tuplet.name" .)) }}
{{- end -}}
{{- end -}}

{{/* The fixed list of --initial-members. */}}
{{- define "tuplet.initialMembers" -}}
{{- $members := list -}}
{{- range $i := until (int .Values.cluster.initialMembers) -}}
{{- $members = append $members (printf "%d=%s-%d.%s:7448" (add1 $i) (include "tuplet.name" $) $i (include "tuplet.domain" $)) -}}
{{- end -}}
{{- join "," $members -}}
{{- end -}}

{{/* The pods of the jobs in apply.yaml and check.yaml. */}}
{{- define "tuplet.jobSelector" -}}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: job
{{- end -}}

{{/* The pod in scaler.yaml. */}}
{{- define "tuplet.scalerSelector" -}}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: scaler
{{- end -}}

{{/*
The specification of a job that runs `tuplet` with `args` as a client of the cluster. `files`: the name of
a ConfigMap, which it finds in /files.
*/}}
{{- define "tuplet.job" -}}
{{- $root := .root -}}
{{- $host := printf "%s.%s.svc" (include "tuplet.name" $root) $root.Release.Namespace -}}
backoffLimit: 2
template:
  metadata:
    labels:
      # Not those of the StatefulSet: clients would connect to this pod.
      {{- include "tuplet.jobSelector" $root | nindent 6 }}
      {{- with $root.Values.commonLabels }}{{ toYaml . | nindent 6 }}{{ end }}
  spec:
    restartPolicy: Never
    automountServiceAccountToken: false
    {{- with $root.Values.imagePullSecrets }}
    imagePullSecrets: {{- toYaml . | nindent 6 }}
    {{- end }}
    securityContext: {{- include "tuplet.podSecurityContext" $root | nindent 6 }}
    containers:
      - name: tuplet
        image: {{ include "tuplet.image" $root }}
        imagePullPolicy: {{ $root.Values.image.pullPolicy }}
        args:
          {{- toYaml .args | nindent 10 }}
          {{- if and (include "tuplet.adminSecret" $root) (not (include "tuplet.clientsSecret" $root)) }}
          - --expose-token
          {{- end }}
        env: {{- include "tuplet.clientEnv" (dict "root" $root "host" $host) | nindent 10 }}
        resources:
          requests: { cpu: 100m, memory: 128Mi }
          limits: { memory: 256Mi }
        securityContext: {{- include "tuplet.securityContext" $root | nindent 10 }}
        volumeMounts:
          {{- with .files }}
          - { name: files, mountPath: /files, readOnly: true }
          {{- end }}
          {{- include "tuplet.clientMounts" $root | trim | nindent 10 }}
    volumes:
      {{- with .files }}
      - name: files
        configMap: { name: {{ . }} }
      {{- end }}
      {{- include "tuplet.clientVolumes" $root | trim | nindent 6 }}
    {{- with $root.Values.nodeSelector }}
    nodeSelector: {{- toYaml . | nindent 6 }}
    {{- end }}
    {{- with $root.Values.tolerations }}
    tolerations: {{- toYaml . | nindent 6 }}
    {{- end }}
{{- end -}}

{{- define "tuplet.image" -}}
"{{ .Values.image.repository }}{{ with .Values.image.digest }}@{{ . }}{{ else }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end }}"
{{- end -}}

{{- define "tuplet.podSecurityContext" -}}
{{- if .Values.podSecurityContext -}}
{{ toYaml .Values.podSecurityContext }}
{{- else -}}
runAsNonRoot: true
runAsUser: 1000
runAsGroup: 1000
fsGroup: 1000
fsGroupChangePolicy: OnRootMismatch
seccompProfile: { type: RuntimeDefault }
{{- end -}}
{{- end -}}

{{- define "tuplet.securityContext" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: { drop: [ALL] }
{{- end -}}

{{/* With this environment and these files, `tuplet` is the administrator of the server at `host`. */}}
{{- define "tuplet.clientEnv" -}}
{{- $clientsSecret := include "tuplet.clientsSecret" .root -}}
- { name: TUPLET_SERVER, value: "{{ ternary "tuplets" "tuplet" (ne $clientsSecret "") }}://{{ .host }}" }
{{- if include "tuplet.adminSecret" .root }}
- { name: TUPLET_TOKEN_FILE, value: /admin/token }
{{- end }}
{{- if $clientsSecret }}
- { name: TUPLET_SERVER_NAME, value: {{ include "tuplet.name" .root }}.{{ .root.Release.Namespace }}.svc }
- { name: TUPLET_CA, value: /certificates/clients/ca.crt }
{{- if eq (include "tuplet.clientAuth" .root) "required" }}
- { name: TUPLET_CERT, value: /certificates/clients/tls.crt }
- { name: TUPLET_KEY, value: /certificates/clients/tls.key }
{{- end }}
{{- end }}
{{- end -}}

{{- define "tuplet.clientMounts" -}}
{{- if include "tuplet.adminSecret" . }}
- { name: admin, mountPath: /admin, readOnly: true }
{{- end }}
{{- if include "tuplet.clientsSecret" . }}
- { name: clients, mountPath: /certificates/clients, readOnly: true }
{{- end }}
{{- end -}}

{{- define "tuplet.clientVolumes" -}}
{{- with include "tuplet.adminSecret" . }}
- name: admin
  secret: { secretName: {{ . }} }
{{- end }}
{{- with include "tuplet.clientsSecret" . }}
- name: clients
  secret: { secretName: {{ . }} }
{{- end }}
{{- end -}}
