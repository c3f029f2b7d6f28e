# Two nodes on Kubernetes, with your database server and S3 bucket. Set the image and
# AEDILE_STORAGE below, and create one of these two Secrets.
#
# For your own jobs, which here may use the database `app`:
#   kubectl create secret generic aedile \
#     --from-literal=AEDILE_STANDALONE=true \
#     --from-literal=AEDILE_META_URL='postgres://aedile:…@db/aedile' \
#     --from-literal=AEDILE_DATABASES_APP_URL='postgres://jobs:…@db/app' \
#     --from-literal=AEDILE_DATABASES_APP_PLUGINS='row-ttl.*,sql.*' \
#     --from-literal=AEDILE_ADMIN_TOKEN="$(openssl rand -hex 16)" \
#     --from-literal=AWS_ACCESS_KEY_ID=… --from-literal=AWS_SECRET_ACCESS_KEY=…
#
# For PicoMQ, with the database and the store of its nodes:
#   kubectl create secret generic aedile \
#     --from-literal=AEDILE_META_URL='postgres://pico:…@db/pico' \
#     --from-literal=AEDILE_ADMIN_TOKEN="$(openssl rand -hex 16)" \
#     --from-literal=AWS_ACCESS_KEY_ID=… --from-literal=AWS_SECRET_ACCESS_KEY=…
#
# Then run:
#   kubectl apply -f kubernetes.yaml
#   kubectl port-forward deployment/aedile 7460    # the dashboard; it asks for the token
apiVersion: apps/v1
kind: Deployment
metadata:
  name: aedile
  labels:
    app.kubernetes.io/name: aedile
spec:
  # One leader and one standby.
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: aedile
  template:
    metadata:
      labels:
        app.kubernetes.io/name: aedile
    spec:
      automountServiceAccountToken: false
      # Otherwise a Service named aedile would inject variables that look like settings.
      enableServiceLinks: false
      # A stop takes seconds, unless it lets a POST or a statement without a key finish.
      # Keep this above your jobs' longest `wall` limit.
      terminationGracePeriodSeconds: 10800
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: aedile
      containers:
        - name: aedile
          image: registry.example/aedile:0.2.0
          # Pre-release PicoMQ also needs --take-over: see docs/reference/compatibility.md.
          args: ["run"]
          # The choice of standalone is in the Secret, beside the database that it applies
          # to, so that a newer version of this file cannot change it.
          envFrom:
            - secretRef:
                name: aedile
          env:
            # Your bucket and its region. Only PicoMQ needs the bucket id before the @.
            - name: AEDILE_STORAGE
              value: "-2@s3://records?region=eu-central-1"
            - name: AEDILE_ADMIN
              value: 0.0.0.0:7460
            - name: AEDILE_LOG_FORMAT
              value: json
            # A subdirectory, because every user can write to the root of an emptyDir.
            - name: AEDILE_CACHE_DIR
              value: /var/cache/aedile/code
          volumeMounts:
            - name: cache
              mountPath: /var/cache/aedile
          ports:
            - name: admin
              containerPort: 7460
          # The node responds once it has loaded the metadata.
          startupProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
            limits:
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
      volumes:
        # Compiled plugins take up to 512 MiB.
        - name: cache
          emptyDir:
            sizeLimit: 1Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: aedile
  labels:
    app.kubernetes.io/name: aedile
spec:
  maxUnavailable: 1
  # Allow evicting unready pods: an unreachable database must not block a node drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: aedile
