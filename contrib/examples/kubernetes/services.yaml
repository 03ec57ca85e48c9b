apiVersion: v1
kind: Service
metadata:
  name: backhand-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true # a load balancer needs its peers to become ready
  selector: { backhand-cluster: web }
  ports:
    - { name: beats, port: 4445, protocol: UDP }
---
apiVersion: v1
kind: Service
metadata:
  name: front
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local # keeps the client's address
  selector: { app: front }
  ports:
    - { name: http, port: 80, targetPort: 8080 }
