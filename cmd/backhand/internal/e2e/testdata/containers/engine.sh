# Stands in for the Docker engine of a lab host until SIGTERM, with an image for each release of the
# application in testdata/deploy_tools.
for version in v1 v2 v3; do
	sed "s/VERSION/$version/; \$a daemon off;" "$here/../deploy_tools/nginx.conf" >app/etc/nginx.conf
	import_nginx 101 example/shop:$version
done
trap 'exit 0' TERM
podman system service --time 0 tcp://127.0.0.1:2375 &
soon curl -f http://127.0.0.1:2375/_ping
echo "engine is up"
wait
