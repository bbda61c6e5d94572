# SPDX-License-Identifier: Apache-2.0
#
# This service gives each pod a DNS name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: drmq-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: drmq
  ports:
    - name: drmq
      port: 9092
---
# Clients start here, and then connect to the pods by name.
apiVersion: v1
kind: Service
metadata:
  name: drmq
spec:
  selector:
    app.kubernetes.io/name: drmq
  ports:
    - name: drmq
      port: 9092
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: drmq
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: drmq
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: drmq
spec:
  serviceName: drmq-nodes
  replicas: 3
  # No node is ready without a quorum, so the pods must start together.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: drmq
  template:
    metadata:
      labels:
        app.kubernetes.io/name: drmq
    spec:
      automountServiceAccountToken: false
      # Service links would add variables that begin with DRMQ_, like those of the configuration.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 120
      securityContext:
        runAsNonRoot: true
        # On OpenShift, remove fsGroup; it assigns the user and the group itself.
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: drmq
      containers:
        - name: drmqd
          image: drmq
          env:
            - name: DRMQ_POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: DRMQ_POD_DOMAIN
              value: drmq-nodes.$(POD_NAMESPACE).svc
            # The pods that bootstrap the cluster. Leave this unchanged when you scale.
            - name: DRMQ_POD_INITIAL_NODES
              value: "3"
            - name: DRMQ_AUTH_ANONYMOUS
              value: none
            - name: CREDENTIALS_DIRECTORY
              value: /etc/drmq-secrets
          ports:
            - name: drmq
              containerPort: 9092
          # Delays a restart or an eviction while the other nodes could not do without this one.
          lifecycle:
            preStop:
              exec:
                command: [drmqctl, node, ok-to-stop, --wait, --timeout=60s, --ignore-few-replicas]
          # A node does not respond while it replays its log, and clients cannot find it until DNS has its new address.
          startupProbe:
            exec:
              command: [drmq-container, reachable]
            periodSeconds: 5
            timeoutSeconds: 8
            failureThreshold: 720
          # A restart cures neither a missing quorum nor a full disk, so any response counts.
          livenessProbe:
            exec:
              command: [drmq-container, alive]
            periodSeconds: 30
            timeoutSeconds: 8
            failureThreshold: 6
          # A node that has started is ready once the next one can stop, which paces updates and evictions.
          # Unlike /health, this keeps a node with a full disk in service, so that consumers can drain it.
          readinessProbe:
            httpGet:
              path: /ready
              port: drmq
            periodSeconds: 5
            timeoutSeconds: 4
          resources:
            requests:
              cpu: 500m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/drmq
            - name: socket
              mountPath: /run/drmq
            - name: secrets
              mountPath: /etc/drmq-secrets
              readOnly: true
      volumes:
        - name: socket
          emptyDir: {}
        - name: secrets
          secret:
            secretName: drmq
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
