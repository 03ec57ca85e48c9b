#!/usr/bin/env python3
"""Records the state directory and the upgrade messages of a release in DIR.

Run as root: unshare --net --mount --pid --kill-child --mount-proc ./record.py DIR BACKHAND PEBBLE

Only the previous release needs its upgrade messages, so delete the others'.
PEBBLE is github.com/letsencrypt/pebble/v2/cmd/pebble. It also needs ip, curl, openssl and dnsmasq.
All keys in the recording are made for it, and protect nothing.
"""
import json, os, select, socket, stat, subprocess, sys
from pathlib import Path

script = Path(__file__).resolve()
here = Path(os.environ.get("HERE") or sys.argv[1]).resolve()


def relay():
    """Stands between the two processes of an upgrade, and saves their messages unchanged."""
    old = socket.socket(fileno=os.dup(3))
    new, theirs = socket.socketpair()
    os.dup2(theirs.fileno(), 3)
    subprocess.Popen([os.environ["RELEASE"]] + sys.argv[1:], pass_fds=[3])
    os.close(3)
    theirs.close()
    for _ in range(5):
        source = select.select([old, new], [], [])[0][0]
        target = new if source is old else old
        size = source.recv(4, socket.MSG_WAITALL)
        text = source.recv(int.from_bytes(size, "big"), socket.MSG_WAITALL)
        message = json.loads(text)
        name = next(n for n in ["offer", "failed", "state", "serves", "last"] if n in message["Values"])
        (here / "upgrade" / f"{name}.json").write_bytes(text)
        target.sendall(size + text)
        for _ in message["Files"] or []:
            socket.send_fds(target, [b"\0"], socket.recv_fds(source, 1, 1)[1])
        if name == "failed":
            return


def sh(commands):
    subprocess.run(["bash", "-exc", commands], check=True)


def describe(path):
    file = {"Mode": stat.filemode(path.stat().st_mode), "Text": ""}
    if path.is_file() and path.name != "reserve":
        file["Text"] = path.read_text()
    return file


def record():
    assert os.getpid() == 1, __doc__
    os.environ.update(RELEASE=sys.argv[2], PEBBLE=sys.argv[3], HERE=str(here), SCRIPT=str(script), no_proxy="*",
                      BACKHAND_CONFIG="/mnt/1.toml", SSL_CERT_FILE="/mnt/site.pem")
    sh("mount -t tmpfs none /mnt; ip link set lo up multicast on; ip route add 224.0.0.0/4 dev lo")
    os.chdir("/mnt")
    Path("pebble.json").write_text(json.dumps({"pebble": {
        "listenAddress": "127.0.0.1:2", "certificate": "site.pem", "privateKey": "site.key",
        "keyAlgorithm": "ecdsa", "profiles": {"default": {"validityPeriod": 25 * 365 * 86400}}}}))
    sh(r"""
    mkdir -p $HERE/upgrade; cp ${SCRIPT%/*}/backhand.toml $HERE
    ip address add 192.0.2.1/32 dev lo
    echo nameserver 127.0.0.1 >resolv.conf; mount --bind resolv.conf /etc/resolv.conf
    dnsmasq -C /dev/null -R -x /mnt/dns.pid --auth-server=ns.test,lo --auth-zone=test \
        --auth-zone=example.com --host-record={www,news}.example.com,192.0.2.{1,2} \
        --host-record=ns.test,127.0.0.1 --host-record=pods.test,127.0.0.{1,2}
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=site \
        -addext subjectAltName=IP:127.0.0.1 -keyout site.key -out site.pem
    PEBBLE_VA_ALWAYS_VALID=1 PEBBLE_VA_NOSLEEP=1 $PEBBLE -config pebble.json >/dev/null &
    mkdir -p site/news; echo '<html>news</html>' | tee site/index.html >site/news/index.html
    echo '<urlset><url><loc>https://news.example.com/news/</loc></url></urlset>' >site/sitemap.xml
    python3 -m http.server -d site -b 127.0.0.1 21008 2>/dev/null &
    $RELEASE keygen keys; cp keys $HERE
    cp $HERE/backhand.toml 1.toml
    $RELEASE check || sed -i /^sitemap/d 1.toml $HERE/backhand.toml # 1.7 lacks it
    sed 's/www1/www2/; s,/state,/state2,; s/2.1:443/2.2:443/; /^join\|^origin\|^send/!s/2100/2101/; s/"auto", //; /^.notify/,$d' \
        1.toml >2.toml
    ln -s $RELEASE backhand
    /mnt/backhand run &
    $RELEASE run -c 2.toml 2>/dev/null &
    for i in {1..150}; do
        sleep 1; cat </dev/tcp/127.0.0.1/21007 || true
        for site in news wiki; do
            curl -k --interface 127.0.$i.1 --connect-to ::192.0.2.1 -H 'Accept: text/html' \
                https://$site.example.com/news/ || true
        done
    done &>/dev/null

    $RELEASE deploy --version v2 --grace 0s --force -- true
    $RELEASE drain --force --reason 'new disk'
    $RELEASE split shop web=70 blue=30
    $RELEASE ban 203.0.113.0/24 --for 3650d --reason scraper
    $RELEASE ban 2001:db8::7 --for forever
    $RELEASE unban 198.51.100.1
    $RELEASE set app01 off --reason repair
    $RELEASE set --farm blue down --reason night

    # An order that never ends leaves a TXT record, and is interrupted by the upgrade.
    printf '#!/bin/sh\n' >hook; chmod +x hook
    printf '[acme.dns]\nwildcards = ["*.other.test"]\nprovider = "hook"\nhook = "/mnt/hook"\n' >>1.toml
    $RELEASE reload; sleep 10
    """)
    files = {str(p.relative_to("state")): describe(p) for p in sorted(Path("state").rglob("*"))}
    sh(r"""
    # A request that never ends keeps a retired process running.
    mkfifo site/slow; curl -s -H 'Host: www.example.test' 127.0.0.1:21001/slow &
    sleep 1; $RELEASE upgrade

    # A failed write is handed over in memory.
    rm state/splits; mkdir -p state/splits/blocked; $RELEASE split shop web=60 blue=40
    curl -s '127.0.0.1:21006/athena/update/phys?h='{app01,www1}',queue=3' \
        '127.0.0.1:21016/athena/update/phys?h=www2,queue=4' 127.0.0.1:21001/limited{,,}
    curl -so /dev/null -H 'Host: www.example.test' 127.0.0.1:21011; sleep 3
    curl -s --unix-socket state/control.sock agent/beat >$HERE/upgrade/beat.json
    ln -sf $SCRIPT backhand
    echo mistake >>1.toml; ! $RELEASE upgrade --state-dir state; sed -i '$d' 1.toml
    """)
    with socket.socket(type=socket.SOCK_DGRAM) as apache:
        apache.bind(("127.0.0.9", 0))
        apache.sendto(b"v=1&ready=7&busy=3", ("239.0.1.1", 21005))
    sh("date -u +%FT%TZ >$HERE/time; $RELEASE upgrade")
    (here / "state_dir.json").write_text(json.dumps(files, indent="\t") + "\n")


relay() if "BACKHAND_UPGRADE" in os.environ else record()
