# Runs contrib/examples/compose with docker-compose against Podman's Docker API.
export DOCKER_HOST=unix://$PWD/podman.sock COMPOSE_FILE=$examples/compose/compose.yaml
export COMPOSE_INTERACTIVE_NO_CLI=1 # otherwise exec needs the docker command
podman system service --time 0 "$DOCKER_HOST" &
soon test -S podman.sock
url=http://10.58.4.1
backhand() { podman exec compose_backhand_1 backhand "$@"; }
node_id() { backhand status --json | python3 -c 'import json, sys; print(json.load(sys.stdin)["agent"]["id"])'; }

: The front finds the three replicas.
docker-compose up -d
soon is_served_by 3 $url
docker-compose exec -T backhand backhand status

: It finds new replicas, and no request fails.
scale_up() {
	docker-compose up -d --scale app=5
	soon is_served_by 5 $url
}
under_load $url scale_up

: No request fails when a replica is killed.
kill_replica() {
	podman kill compose_app_2
	soon is_served_by 4 $url
}
under_load $url kill_replica

: A new container keeps the identity and the bans of the agent, which are in the volume.
id=$(node_id)
backhand ban 203.0.113.7 --for 1h
docker-compose up -d --force-recreate --no-deps backhand
soon is_served_by 4 $url
[ "$(node_id)" = "$id" ]
backhand ban --list | grep 203.0.113.7
