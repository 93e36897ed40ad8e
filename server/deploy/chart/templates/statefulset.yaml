{{- $name := include "tuplet.name" . -}}
{{- $domain := include "tuplet.domain" . -}}
{{- $clientsSecret := include "tuplet.clientsSecret" . -}}
{{- $clientAuth := include "tuplet.clientAuth" . -}}
{{- $adminSecret := include "tuplet.adminSecret" . -}}
{{- $replicas := int .Values.replicas -}}
{{- $members := int .Values.cluster.initialMembers -}}

{{- /* A running cluster can have fewer pods than initial members. Argo CD renders each upgrade as an
installation, but it cannot use the chart's own certificates. */ -}}
{{- $isNew := and .Release.IsInstall (not .Values.tls.certManager) (not .Values.tls.nodes.existingSecret) -}}
{{- if and $isNew (gt $replicas 0) (lt $replicas $members) -}}
{{- fail (printf "a new cluster starts when all its initial members run, but replicas is %d and cluster.initialMembers is %d: set replicas to at least %d, or both cluster.initialMembers and cluster.replicationFactor to at most %d" $replicas $members $members $replicas) -}}
{{- end -}}
{{- range dig "spec" "template" "spec" "containers" list (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- range .args -}}
{{- $count := splitList "," . | len -}}
{{- if and (hasPrefix "--initial-members=" .) (ne $count $members) -}}
{{- fail (printf "cluster.initialMembers cannot be changed after the installation: set it to %d, got %d" $count $members) -}}
{{- end -}}
{{- end -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "tuplet.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # initial members wait for each other
  podManagementPolicy: Parallel
  # Node.js is slow until it has compiled the code
  minReadySeconds: 10
  {{- with .Values.updateStrategy }}
  updateStrategy: {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    matchLabels: {{- include "tuplet.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "tuplet.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "tuplet.serviceAccount" . }}
      # Variables such as TUPLET_PORT would look like options of the server.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext: {{- include "tuplet.podSecurityContext" . | nindent 8 }}
      {{- with .Values.initContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: tuplet
          image: {{ include "tuplet.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # The folder of a node that has left the cluster is emptied: it can only join as a new one.
          command:
            - sh
            - -c
            - |
              if [ -e /data/left ]; then rm -rf /data/node /data/left; fi
              exec tuplet serve "$@" ${ZONE:+"--zone=$ZONE"}
            - tuplet
          args:
            - --data=/data/node
            - --initial-members={{ include "tuplet.initialMembers" . }}
            - --replicas={{ .Values.cluster.replicationFactor }}
            - --processes={{ .Values.processes }}
            - --heartbeat={{ .Values.heartbeat }}
            - --listen=0.0.0.0:7447
            - --advertise=$(POD).{{ $domain }}:7447
            - --listen-peer=0.0.0.0:7448
            - --advertise-peer=$(POD).{{ $domain }}:7448
            - --listen-http=0.0.0.0:7449
            - --tls-ca=/certificates/nodes/ca.crt
            - --tls-cert=/certificates/nodes/tls.crt
            - --tls-key=/certificates/nodes/tls.key
            {{- if $clientsSecret }}
            - --client-tls-cert=/certificates/clients/tls.crt
            - --client-tls-key=/certificates/clients/tls.key
            {{- if ne $clientAuth "none" }}
            - --client-tls-ca=/certificates/clients/ca.crt
            - --client-auth={{ $clientAuth }}
            {{- end }}
            {{- end }}
            {{- if $adminSecret }}
            - --admin-token-file=/admin/token
            {{- end }}
            {{- if not (and $clientsSecret (or $adminSecret (eq $clientAuth "required"))) }}
            # the network policy decides who can connect
            - --insecure
            {{- end }}
            {{- with .Values.extraArgs }}{{ toYaml . | nindent 12 }}{{ end }}
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            # Kubernetes 1.35 and later set this label, and replicas are then spread over zones.
            - { name: ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
            # For `tuplet` in the pod.
            {{- include "tuplet.clientEnv" (dict "root" . "host" "localhost") | nindent 12 }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - { name: grpc, containerPort: 7447 }
            - { name: nodes, containerPort: 7448 }
            - { name: http, containerPort: 7449 }
          livenessProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 10
            # A busy node can need longer than the default of 1 s.
            timeoutSeconds: 5
            failureThreshold: 6
            # A hanging process cannot hand over its data, so do not wait for that.
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec:
                command: [node, /scripts/leave.mjs, {{ $name }}, "{{ .Values.cluster.replicationFactor }}"]
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "tuplet.securityContext" . | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: scripts, mountPath: /scripts, readOnly: true }
            - { name: nodes, mountPath: /certificates/nodes, readOnly: true }
            {{- include "tuplet.clientMounts" . | trim | nindent 12 }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: scripts
          configMap: { name: {{ $name }}-scripts }
        - name: nodes
          secret: { secretName: {{ include "tuplet.nodesSecret" . }} }
        {{- include "tuplet.clientVolumes" . | trim | nindent 8 }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
      topologySpreadConstraints:
        {{- if .Values.topologySpreadConstraints }}
        {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "tuplet.selector" . | nindent 14 }}
        {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- if not (hasKey .Values.affinity "podAntiAffinity") }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "tuplet.selector" . | nindent 18 }}
        {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: {{ .Values.persistence.accessModes | default (list "ReadWriteOnce") | toJson }}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: { requests: { storage: {{ .Values.persistence.size }} } }
