# One load balancer in front of three replicas. See contrib/docs/layouts.md.
services:
  backhand:
    image: backhand
    hostname: backhand # the node's name; by default it changes with each new container
    depends_on: [app]
    ports: ["80:8080"]
    volumes:
      - ./backhand.toml:/etc/backhand/backhand.toml:ro
      - state:/var/lib/backhand
    stop_grace_period: 35s # longer than proxy.drain
    restart: unless-stopped

  app:
    image: nginx:stable # replace with your application
    deploy:
      replicas: 3

volumes:
  state:
