apiVersion: apps/v1
kind: Deployment
metadata:
  name: front
spec:
  replicas: 2
  selector:
    matchLabels: { app: front }
  template:
    metadata:
      labels: { app: front, backhand-cluster: web }
    spec:
      terminationGracePeriodSeconds: 45 # longer than proxy.shutdown_delay plus proxy.drain
      securityContext:
        runAsNonRoot: true
        seccompProfile: { type: RuntimeDefault }
        fsGroup: 65532 # lets the agent read the keys
      containers:
        - name: backhand
          image: backhand
          args: [run, --config, /etc/backhand/front.toml]
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          envFrom:
            - configMapRef: { name: backhand-networks }
          env:
            - name: POD_IP
              valueFrom:
                fieldRef: { fieldPath: status.podIP }
          readinessProbe:
            httpGet: { path: /backhand/ready, port: 8080 }
            periodSeconds: 2
          livenessProbe:
            httpGet: { path: /backhand/live, port: 8080 }
          volumeMounts:
            - { name: config, mountPath: /etc/backhand }
            - { name: keys, mountPath: /run/secrets/backhand }
            - { name: state, mountPath: /var/lib/backhand }
      volumes:
        - name: config
          configMap: { name: backhand-config }
        - name: keys
          secret: { secretName: backhand-keys, defaultMode: 0440 }
        - name: state
          emptyDir: {}
