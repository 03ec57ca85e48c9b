# Gives a web server a repository with a branch for each release, and Capistrano's directories with
# v1 as the current release.
git init -q --bare /srv/shop.git
for version in v2 v3; do
	git=(git --git-dir /srv/shop.git --work-tree /srv/releases/$version)
	"${git[@]}" symbolic-ref HEAD refs/heads/$version
	"${git[@]}" add -A
	"${git[@]}" -c user.name=test -c user.email=test@example.org commit -qm $version
done
install-release v1
cd /var/www/shop
mkdir releases
cp -a /srv/releases/v1 releases/20200101000000
ln -sfn "$PWD/releases/20200101000000" current
chown -R deploy /srv/shop.git .
