# SPDX-License-Identifier: Apache-2.0
apiVersion: v1
kind: Service
metadata:
  name: drmq-gateway
spec:
  selector:
    app.kubernetes.io/name: drmq-gateway
  ports:
    - name: http
      port: 8080
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: drmq-gateway
spec:
  replicas: 2
  strategy:
    rollingUpdate:
      maxUnavailable: 0
  selector:
    matchLabels:
      app.kubernetes.io/name: drmq-gateway
  template:
    metadata:
      labels:
        app.kubernetes.io/name: drmq-gateway
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        # On OpenShift, remove fsGroup; it assigns the user and the group itself.
        fsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: gateway
          image: drmq
          # Add --allow-host for each further name by which clients reach the gateway.
          args:
            - drmq-gateway
            - --listen=0.0.0.0:8080
            - --allow-host=drmq-gateway
            - --allow-host=drmq-gateway.$(POD_NAMESPACE)
            - --allow-host=drmq-gateway.$(POD_NAMESPACE).svc
            - --allow-host=drmq-gateway.$(POD_NAMESPACE).svc.cluster.local
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: DRMQ_BROKERS
              value: drmq-0.drmq-nodes:9092,drmq-1.drmq-nodes:9092,drmq-2.drmq-nodes:9092
            # The gateway uses this token only for /health and to find the nodes. Callers log in themselves.
            - name: DRMQ_TOKEN_FILE
              value: /etc/drmq-secrets/metrics-token
          ports:
            - name: http
              containerPort: 8080
          # The service drops a pod only after its termination has begun, so the gateway keeps serving until then.
          lifecycle:
            preStop:
              exec:
                command: [sleep, "15"]
          # Neither probe depends on the nodes, because the dashboard is most useful when they fail.
          livenessProbe:
            httpGet:
              path: /metrics?scope=gateway
              port: http
            timeoutSeconds: 5
          readinessProbe:
            httpGet:
              path: /metrics?scope=gateway
              port: http
            timeoutSeconds: 5
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: secrets
              mountPath: /etc/drmq-secrets
              readOnly: true
      volumes:
        - name: secrets
          secret:
            secretName: drmq
            defaultMode: 0440
            items:
              - key: metrics-token
                path: metrics-token
