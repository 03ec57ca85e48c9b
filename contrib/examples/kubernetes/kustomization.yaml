# Two load balancers in front of an application whose pods each have an agent.
# See contrib/docs/layouts.md.
resources: [services.yaml, front.yaml, web.yaml]

images:
  - name: backhand
    newName: registry.example.com/backhand # where you pushed the image

configMapGenerator:
  - name: backhand-config
    files: [front.toml, member.toml]
  - name: backhand-networks # set both to the networks of your cluster
    literals: [POD_NETWORK=10.244.0.0/16]
