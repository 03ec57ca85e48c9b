module backhand

go 1.27.0

require (
	github.com/BurntSushi/toml v1.6.0 // parses the configuration file, with line numbers for errors
	github.com/chromedp/cdproto v0.162.8 // tests: the status page in dark mode and without JavaScript
	github.com/chromedp/chromedp v0.25.0 // tests: the status page in Chromium
	github.com/coder/websocket v1.8.17 // tests: WebSockets through the proxy
	github.com/coreos/go-systemd/v22 v22.8.0 // socket activation and readiness notification
	github.com/expr-lang/expr v1.18.2 // compiles and evaluates the expressions of byExpr and when
	github.com/google/go-cmp v0.7.0 // tests: readable diffs of structs
	github.com/google/nftables v0.3.0 // holds back new connections while a shared address moves
	github.com/google/renameio/v2 v2.0.2 // replaces state files atomically
	github.com/gorilla/websocket v1.5.3 // tests: a second WebSocket implementation
	github.com/hashicorp/go-msgpack/v2 v2.1.5 // validates the headers of memberlist messages before memberlist decodes them
	github.com/hashicorp/go-sockaddr v1.0.7 // address templates in node.address and gossip.accept
	github.com/hashicorp/memberlist v0.7.0 // membership and failure detection on networks without multicast
	github.com/klauspost/compress v1.21.1 // gzip and zstd compression of responses; Snappy for the history
	github.com/letsencrypt/pebble/v2 v2.10.3 // tests: an ACME certificate authority
	github.com/mdlayher/netlink v1.11.2 // sets a deadline for the calls of nftables
	github.com/mdlayher/packet v1.2.0 // sends ARP and neighbour discovery packets for shared addresses
	github.com/mholt/acmez/v3 v3.2.0 // ACME client, with renewal information (ARI)
	github.com/miekg/dns v1.1.76 // reads resolv.conf; queries to name servers, and RFC 2136 updates
	github.com/pires/go-proxyproto v0.16.0 // PROXY protocol headers
	github.com/prometheus/client_golang v1.25.0 // Prometheus metrics; imported only under status
	github.com/prometheus/client_model v0.6.3 // filters out the per-member metrics
	github.com/prometheus/procfs v0.23.0 // reads /proc: the load of the host, and other processes
	github.com/quic-go/qpack v0.6.0 // HTTP/3: header compression
	github.com/quic-go/quic-go v0.67.0 // HTTP/3: the QUIC transport; tests: its HTTP/3 client
	github.com/rogpeppe/go-internal v1.16.0 // the diffs that setup and apply print; tests: command scripts (testscript)
	github.com/tg123/go-htpasswd v1.2.5 // verifies htpasswd password hashes for basic authentication
	github.com/urfave/cli/v2 v2.27.7 // parses the command line
	github.com/vishvananda/netlink v1.3.1 // adds and removes shared addresses, and looks up sockets
	github.com/xrash/smetrics v0.0.0-20261013231157-39c47d93efba // string similarity, to suggest a mistyped command, flag, setting, node or farm
	go.opentelemetry.io/otel v1.48.0 // tracing: attributes and status codes of spans
	go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp v1.48.0 // tracing: OTLP/HTTP export, with the OTEL_EXPORTER_OTLP variables
	go.opentelemetry.io/otel/sdk v1.48.0 // tracing: builds the spans of sampled requests; only agent/internal/report/tracing imports it
	go.opentelemetry.io/otel/trace v1.48.0 // tracing: span contexts and tracestate
	go4.org/netipx v0.0.0-20260823151212-3075585bcbeb // IP address sets for allow and deny rules
	golang.org/x/crypto v0.62.0 // XChaCha20-Poly1305 to encrypt beats; BLAKE2b to sign hops; cryptobyte to parse farm notes
	golang.org/x/net v0.65.0 // multicast socket options, HPACK tables and the public suffix list
	golang.org/x/sys v0.51.0 // socket options and terminal size; tests: namespaces
	golang.org/x/term v0.49.0 // reads the password for sudo without showing it
	golang.org/x/text v0.45.0 // decodes UTF-16 files, and knows the width of characters in a terminal
	google.golang.org/grpc v1.86.0 // tests: gRPC calls through the proxy
	pgregory.net/rapid v1.3.0 // tests: property-based testing
)

require (
	github.com/GehirnInc/crypt v0.0.0-20230320061759-8cc1b52080c5 // indirect
	github.com/beorn7/perks v1.0.1 // indirect
	github.com/cenkalti/backoff/v7 v7.0.3 // indirect
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/cpuguy83/go-md2man/v2 v2.0.7 // indirect
	github.com/go-jose/go-jose/v4 v4.1.8 // indirect
	github.com/go-json-experiment/json v0.0.0-20260214004413-d219187c3433 // indirect
	github.com/go-logr/logr v1.4.4 // indirect
	github.com/go-logr/stdr v1.2.2 // indirect
	github.com/google/btree v1.1.3 // indirect
	github.com/google/uuid v1.6.0 // indirect
	github.com/grpc-ecosystem/grpc-gateway/v2 v2.34.0 // indirect
	github.com/hashicorp/errwrap v1.1.0 // indirect
	github.com/hashicorp/go-immutable-radix v1.3.1 // indirect
	github.com/hashicorp/go-metrics v0.7.0 // indirect
	github.com/hashicorp/go-multierror v1.1.1 // indirect
	github.com/hashicorp/golang-lru v1.0.2 // indirect
	github.com/kylelemons/godebug v1.1.0 // indirect
	github.com/letsencrypt/challtestsrv v1.4.2 // indirect
	github.com/mdlayher/socket v0.7.0 // indirect
	github.com/munnerz/goautoneg v0.0.0-20191010083416-a7dc8b61c822 // indirect
	github.com/prometheus/common v0.72.0 // indirect
	github.com/russross/blackfriday/v2 v2.1.0 // indirect
	github.com/sean-/seed v0.0.0-20170313163322-e2103e2c3529 // indirect
	github.com/vishvananda/netns v0.0.5 // indirect
	go.opentelemetry.io/auto/sdk v1.2.2 // indirect
	go.opentelemetry.io/otel/exporters/otlp/otlptrace v1.48.0 // indirect
	go.opentelemetry.io/otel/log v1.48.0 // indirect
	go.opentelemetry.io/otel/metric v1.48.0 // indirect
	go.opentelemetry.io/proto/otlp v1.11.0 // indirect
	golang.org/x/sync v0.25.0 // indirect
	golang.org/x/tools v0.54.0 // indirect
	google.golang.org/genproto/googleapis/api v0.0.0-20261202194610-22e8acf14972 // indirect
	google.golang.org/genproto/googleapis/rpc v0.0.0-20261202194610-22e8acf14972 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)
