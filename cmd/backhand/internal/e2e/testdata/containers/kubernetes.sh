# Runs the TOML files of contrib/examples/kubernetes in containers that are set up as the manifests
# describe. A network alias stands in for the headless service, and this host for the kubelet.
podman network create --subnet 10.244.0.0/24 pods
mkdir -m 755 secret
podman run --rm --network none --user 0 -v ./secret:/secret backhand keygen /secret/keys
chown 0:65532 secret/keys # as fsGroup and defaultMode do
chmod 440 secret/keys

restricted=(--cap-drop all --security-opt no-new-privileges)

# start_agent NAME ADDRESS FILE FLAG...
start_agent() {
	mkdir -m 777 "$1" # an emptyDir
	podman run -d --name "$1" "${restricted[@]}" "${@:4}" \
		-e "POD_IP=$2" -e POD_NETWORK=10.244.0.0/16 -e NODE_NETWORK=10.58.4.0/24 \
		-v "$examples/kubernetes:/etc/backhand:ro" -v ./secret:/run/secrets/backhand:ro \
		-v "./$1:/var/lib/backhand" backhand run --config "/etc/backhand/$3"
}
# start_pod NUMBER starts the application, and an agent in its network namespace.
start_pod() {
	podman run -d --name "app$1" --network "pods:ip=10.244.0.1$1,alias=backhand-peers" \
		"${restricted[@]}" nginxinc/nginx-unprivileged:stable
	start_agent "web$1" "10.244.0.1$1" member.toml --network "container:app$1"
}
# responds STATUS URL
responds() { [ "$(curl -s --max-time 30 -o /dev/null -w '%{http_code}' "$2")" = "$1" ]; }
url=http://10.244.0.2:8080

: The front is live, but not ready without a member.
start_agent front 10.244.0.2 front.toml --network pods:ip=10.244.0.2,alias=backhand-peers
soon responds 200 $url/backhand/live
responds 503 $url/backhand/ready

: Pods join, and accept requests only from the front.
start_pod 1
start_pod 2
for host in 2:8080 11:8081 12:8081; do soon responds 200 http://10.244.0.$host/backhand/ready; done
soon is_served_by 2 $url
podman exec front backhand status -c /etc/backhand/front.toml
responds 403 http://10.244.0.11:8081/

: No request fails when a pod stops.
stop_pod() {
	podman stop --time 45 web1
	podman stop app1
	soon is_served_by 1 $url
}
under_load $url stop_pod

: The front stays ready when all pods are down.
podman kill app2
soon responds 503 $url/
responds 200 $url/backhand/ready
start_pod 3
soon is_served_by 1 $url

: A stopping front fails readiness, but still serves.
podman kill --signal TERM front
soon responds 503 $url/backhand/ready
responds 200 $url/
[ "$(timeout 60 podman wait front)" = 0 ]
