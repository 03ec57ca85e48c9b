apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 3
  selector:
    matchLabels: { app: web }
  template:
    metadata:
      labels: { app: web, backhand-cluster: web }
    spec:
      terminationGracePeriodSeconds: 45 # longer than proxy.drain
      securityContext:
        runAsNonRoot: true
        seccompProfile: { type: RuntimeDefault }
        fsGroup: 65532 # lets the agent read the keys
      containers:
        - name: app
          image: nginxinc/nginx-unprivileged:stable # replace with your application, on port 8080
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          lifecycle:
            preStop: # keep serving while the agent leaves the farm and finishes its requests
              exec: { command: [sleep, "10"] }
        - name: backhand
          image: backhand
          args: [run, --config, /etc/backhand/member.toml]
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
            httpGet: { path: /backhand/ready, port: 8081 }
            periodSeconds: 2
          livenessProbe:
            httpGet: { path: /backhand/live, port: 8081 }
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
