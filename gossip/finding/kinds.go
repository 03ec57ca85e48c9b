package finding

// The kinds that backhand reports, sorted by name.
var (
	Access = declare(Kind{
		Name:    "access",
		Meaning: "A request can bypass an access rule, or a file of networks is empty.",
		Fix:     "Follow the warning that `backhand check` prints. See [security](../access.md).",
	})
	AccessDiffers = declare(Kind{
		Name:    "access_differs",
		Meaning: "Another agent accepts clients for the same farm with different access rules.",
		Fix:     "Set `clients = false` on its listeners, or give both agents the same rules.",
	})
	Address = declare(Kind{
		Name: "address",
		Meaning: "The configuration names an IP address that no interface has yet. The agent runs " +
			"without it.",
		Fix: "Add the address to an interface, or correct the setting.",
	})
	Alone = declare(Kind{
		Name:            "alone",
		LogsItself:      true,
		Headline:        "receives no beats",
		Meaning:         "No beats arrive from any peer, or from members whose agents still answer.",
		Fix:             "Check the link and firewalls on the gossip port. Run `backhand doctor`.",
		FollowsLostHost: true,
	})
	Answers = declare(Kind{
		Name:    "answers",
		Meaning: "A member sends malformed or ambiguous HTTP responses.",
		Fix:     "Fix the server or script. See [HTTP compliance](http.md).",
	})
	Ban = declare(Kind{
		Name:    "ban",
		Meaning: "The table of bans is full, or cannot be exchanged with another agent.",
		Fix:     "Follow the remedy in the finding. See [bans](../access.md#bans).",
	})
	Buffer = declare(Kind{
		Name:    "buffer",
		Meaning: "Bodies could not be buffered in the last 10 minutes.",
		Fix:     "Raise `proxy.buffer_total`, make `proxy.buffer_dir` writable, free its disk, or ban the client.",
	})
	Certificate = declare(Kind{
		Name:     "certificate",
		Headline: "has a certificate problem",
		Meaning: "A certificate is unusable, expires soon, or could not be ordered, stored or " +
			"shared.",
		Fix: "Follow the remedy in the finding. See [TLS](../https.md).",
	})
	CheckPages = declare(Kind{
		Name:    "check_pages",
		Meaning: "An entry of `check_pages` has been removed or needs a login, or most of them have begun to ask for a password.",
		Fix:     "Repeat `backhand setup` for that site, or edit [`check_pages`](../failures.md#checked-pages).",
	})
	ClearText = declare(Kind{
		Name:    "clear_text",
		Meaning: "Requests travel unencrypted to a node with a public address outside the local network.",
		Fix: "Turn on [TLS between agents](../https.md#tls-between-agents). If the network encrypts them, " +
			"set `gossip.tls = false`.",
	})
	Clone = declare(Kind{
		Name:       "clone",
		LogsItself: true,
		Headline:   "sees a duplicate node id",
		Meaning:    "Two agents have the same node id, usually because a disk was copied.",
		Fix:        "Restart the agent on the copy, which then takes a [new id](cluster.md#clones).",
	})
	Closed = declare(Kind{
		Name:     "closed",
		Headline: "has disabled a protected feature",
		Meaning: "A key, token, network or CA file is unreadable. The feature it " +
			"protects rejects all requests.",
		Fix:           "Fix the path or the permissions of that file.",
		DeniesClients: true,
	})
	Control = declare(Kind{
		Name:    "control",
		Meaning: "The control socket cannot be opened, so commands cannot reach the agent.",
		Fix:     "Let the agent write to `state_dir`. `SIGHUP` still reloads.",
	})
	Demoted = declare(Kind{
		Name: "demoted",
		Meaning: "A member gets less traffic because it returns far more errors, 4xx or redirects " +
			"than its farm. The finding names the failing requests; it still gets the others.",
		Fix:       "Check the application on that member.",
		IsSymptom: true,
	})
	Deployment = declare(Kind{
		Name:           "deployment",
		Headline:       "A deployment has failed or is stuck",
		SparesVisitors: true,
		IsClusterWide:  true,
		Meaning:        "`backhand deploy` failed on a host or found a bad release, or `deploy` or `drain --wait` is stuck.",
		Fix:            "See [failed hosts](../deploying.md#rolling-back) and [waits](../deploying.md#when-deploy-waits).",
	})
	Disk = declare(Kind{
		Name:           "disk",
		Headline:       "A disk is running out of space",
		IsClusterWide:  true,
		SparesVisitors: true,
		Meaning: "A host's local disk will run out of bytes or inodes within a day at its recent rate, or " +
			"has less than 5% and 50 GiB free. `/boot` counts only when full.",
		Fix: "Free space there, or enlarge the disk.",
	})
	DNSFailover = declare(Kind{
		Name:     "dns_failover",
		Headline: "reports a DNS problem",
		Meaning: "Clients fail at a published address, a host has left DNS without a drain, or a name " +
			"server is behind. Or DNS failover cannot maintain the records.",
		Fix: "Follow the remedy in the finding. See [the outside check](status.md#the-outside-check) " +
			"and [DNS failover](../cluster.md#dns-failover).",
		FollowsLostHost: true,
	})
	ErrorPage = declare(Kind{
		Name:    "error_page",
		Meaning: "The file of an error page is unreadable or too large, so the page is not used.",
		Fix:     "Fix the file. See [error pages](../routing.md#error-pages).",
	})
	Events = declare(Kind{
		Name: "events",
		Meaning: "Events or the history cannot be saved in `state_dir`, or the event file was damaged or from a " +
			"newer release when the agent started.",
		Fix: "Check disk space and permissions. See [event history](agent.md#event-history).",
	})
	Farm = declare(Kind{
		Name:    "farm",
		Meaning: "A route's farm has no members, none is available, or its application is in maintenance.",
		Fix:     "Check the farm name, the health checks and the drain state.",
	})
	Figures = declare(Kind{
		Name:    "figures",
		Meaning: "Load metrics are unreadable, stale, or distorted by a cgroup limit or CPU steal.",
		Fix:     "Follow the remedy in the finding.",
	})
	File = declare(Kind{
		Name:    "file",
		Meaning: "Hosts with the same farms, weights, zone and labels use different configuration files.",
		Fix:     "Copy the intended file to each host and reload.",
	})
	Handshake = declare(Kind{
		Name:     "handshake",
		Headline: "fails most TLS handshakes of a site",
		Meaning:  "Most clients of a site that was being served fail the TLS handshake.",
		Fix:      "Install a valid certificate with its intermediates. See [TLS](certificates.md#rejected-certificates).",
	})
	Heartbeat = declare(Kind{
		Name:    "heartbeat",
		Meaning: "The socket for Apache mod_heartbeat messages cannot be opened.",
		Fix:     "Check the addresses in `[heartbeat]`.",
	})
	Hold = declare(Kind{
		Name: "hold",
		Meaning: "Requests are waiting for a usable member (`hold`), or in the last minute some " +
			"expired or exceeded the limit.",
		Fix:     "Start or undrain a member. See [timeouts and retries](../failures.md#holding-requests).",
		IsEvent: true,
	})
	Hop = declare(Kind{
		Name:            "hop",
		Headline:        "cannot reach all peers",
		Meaning:         "Beats from a node arrive, but requests cannot be forwarded to it.",
		Fix:             "Check its `node.address`, `gossip.accept`, keys and firewall.",
		FollowsLostHost: true,
	})
	HTTP3 = declare(Kind{
		Name:    "http3",
		Meaning: "The UDP port of a listener with `http3` is not being served. Clients use TCP.",
		Fix:     "Free the UDP port, or allow the agent to bind it. See [HTTP/3](http3.md).",
	})
	IGMP = declare(Kind{
		Name:       "igmp",
		LogsItself: true,
		Headline:   "Multicast does not reach all nodes",
		Meaning: "Beats between some nodes arrive only by unicast. The cluster works, but a new " +
			"node may not find it.",
		Fix: "Enable an IGMP querier, or open the firewall. See " +
			"[when multicast fails](cluster.md#when-multicast-fails).",
		IsClusterWide:  true,
		SparesVisitors: true,
	})
	Keys = declare(Kind{
		Name:    "keys",
		Meaning: "The key file changed but is invalid, or would cut this agent off from its peers.",
		Fix:     "Correct the file. See [cluster keys](../cluster.md#keys).",
	})
	Late = declare(Kind{
		Name:       "late",
		LogsItself: true,
		Meaning:    "Beats are sent late because the host is short of CPU.",
		Fix:        "Reduce the load, or raise the agent's priority.",
	})
	Listen = declare(Kind{
		Name:       "listen",
		Headline:   "has a failed listener",
		Meaning:    "A listener cannot be opened. The agent keeps retrying.",
		Fix:        "Free the port, or change `listen.address`.",
		BrokenPart: "a listener",
	})
	Log = declare(Kind{
		Name:    "log",
		Meaning: "The access log cannot be written, and lines are lost.",
		Fix:     "Check disk space, permissions and the reader of the pipe.",
	})
	Lookup = declare(Kind{
		Name:    "lookup",
		Meaning: "DNS lookups fail. The last known addresses stay in use.",
		Fix:     "Check the name servers in `/etc/resolv.conf`.",
	})
	Loopback = declare(Kind{
		Name:       "loopback",
		LogsItself: true,
		Headline:   "cannot exchange beats",
		Meaning:    "The agent does not receive its own multicast or broadcast beats.",
		Fix:        "Check the host firewall and `gossip.accept`.",
	})
	Maintenance = declare(Kind{
		Name:    "maintenance",
		Meaning: "The list of sites in maintenance cannot be exchanged with another agent.",
		Fix:     "Follow the remedy in the finding.",
	})
	Map = declare(Kind{
		Name: "map",
		Meaning: "The status page is reachable only from its own host. This is information, not a " +
			"fault.",
		Fix:           "Give it [a port of its own](../monitoring.md#the-status-page).",
		IsInformation: true,
	})
	MixedReleases = declare(Kind{
		Name:    "mixed_releases",
		Meaning: "A farm's hosts have had different `version` labels for 30 s, and no deployment is in progress.",
		Fix:     "Deploy to the hosts that have the wrong version, or drain them. See [two versions at once](../deploying.md#two-versions-at-once).",
	})
	Name = declare(Kind{
		Name:    "name",
		Meaning: "Two nodes have the same name.",
		Fix:     "Give each a unique `node.name` or host name.",
	})
	NoRoutes = declare(Kind{
		Name:     "no_routes",
		Headline: "has no routes",
		Meaning: "The agent accepts clients but has no `[[route]]` or `[[serve]]`, so every " +
			"request gets 404.",
		Fix: "Add a route, or set `clients = false` on a listener that is only for the status page.",
	})
	Nobody = declare(Kind{
		Name:            "nobody",
		Headline:        "receives no beats",
		Meaning:         "Gossip is configured, but no other agent has been seen.",
		Fix:             "Compare `cluster`, `gossip.accept` and the keys. Run `backhand doctor`.",
		FollowsLostHost: true,
	})
	Notify = declare(Kind{
		Name:    "notify",
		Meaning: "The last notification could not be delivered. This lasts a day, or until one is.",
		Fix:     "Follow the remedy, and run `backhand doctor --notify`. See [notifications](../monitoring.md#notifications).",
	})
	OnlyHost = declare(Kind{
		Name:          "only_host",
		Meaning:       "This host serves its site alone.",
		Fix:           "None, or see `nobody`.",
		IsInformation: true,
	})
	Outage = declare(Kind{
		Name:       "outage",
		LogsItself: true,
		Headline:   "cannot exchange beats",
		Meaning:    "Sending or receiving beats fails, for example because the interface is down.",
		Fix:        "Check the interface and its routes.",
	})
	Outdated = declare(Kind{
		Name:           "outdated",
		Headline:       "A front has outdated files",
		IsClusterWide:  true,
		Meaning:        "`backhand apply` could not reach a front, which still has older files.",
		Fix:            "Run `backhand apply` again once that front is back.",
		SendsNoMessage: true,
		SparesVisitors: true,
	})
	Overload = declare(Kind{
		Name: "overload",
		Meaning: "Requests are queued because a farm is overloaded. It names the heaviest group of clients " +
			"or URL, and why this host's limit began.",
		Fix: "If this lasts, add servers, [ban](../access.md#bans) unwanted clients, or " +
			"[cache](../applications.md#caching-with-nginx) the URL.",
		IsSymptom: true,
	})
	Paused = declare(Kind{
		Name:    "paused",
		Meaning: "The agent's process or host was recently paused.",
		Fix:     "Check for VM migration, `SIGSTOP` or CPU starvation.",
	})
	Proxy = declare(Kind{
		Name: "proxy",
		Meaning: "Most recent requests come from Cloudflare, which is not a trusted proxy; this needs " +
			"`status.recent_requests`. Or requests arrive through a Cloudflare Tunnel whose address is not trusted.",
		Fix: "Run `backhand setup --behind cloudflare`, or [trust the tunnel](../headers.md#cloudflare-tunnel).",
	})
	Rate = declare(Kind{
		Name: "rate",
		Meaning: "Most rate-limited requests come from one proxy, so its clients share a limit; " +
			"or a cluster-wide limit lacks enforced keys.",
		Fix: "Add your proxy to `proxy.trusted_proxies`, or enforce keys.",
	})
	Redirect = declare(Kind{
		Name:       "redirect",
		Headline:   "sees a redirect loop",
		Meaning:    "A site redirects requests to their own URL, so clients get no page.",
		Fix:        "See [redirect loops](../troubleshooting.md#redirect-loops).",
		BrokenPart: "a redirect",
	})
	Reload = declare(Kind{
		Name:    "reload",
		Meaning: "The last reload failed. The previous configuration is still in use.",
		Fix:     "Run `backhand check`, correct the file and reload.",
	})
	Retry404 = declare(Kind{
		Name:    "retry_404",
		Meaning: "In the last minute, the rate limit of `retry_404` kept requests from being repeated.",
		Fix:     "Finish the deployment, or block the client that requests missing files.",
		IsEvent: true,
	})
	Room = declare(Kind{
		Name: "room",
		Meaning: "Connections or requests were delayed or rejected because of the file " +
			"descriptor or memory limit, or a feature used up its share of the memory.",
		Fix: "Raise the limit. See [limits](limits.md).",
	})
	RoutesDiffer = declare(Kind{
		Name: "routes_differ",
		Meaning: "Another front has had different routes for the same site, or different sites " +
			"at a shared address, for 30 s.",
		Fix:     "Run `backhand apply` on the right one, or set `proxy.compare_routes = false` on one.",
		IsEvent: true,
	})
	Service = declare(Kind{
		Name: "service",
		Meaning: "The authentication service of a route failed in the last minute, so requests " +
			"were rejected.",
		Fix: "Start the service, or check its log. See [single sign-on](../access.md#single-sign-on).",
	})
	SessionMoved = declare(Kind{
		Name: "session_moved",
		Meaning: "In the last minute, sessions went to another member, because theirs was away for too long. " +
			"Their users may have to log in again.",
		Fix: "Keep absences short. If all hosts share their sessions, [turn pins off](../load-balancing.md#turning-pins-off-or-choosing-them).",
	})
	SessionWait = declare(Kind{
		Name:     "session_wait",
		Headline: "keeps visitors waiting for the host with their session",
		Meaning: "Pages have waited 10 s for the member that has their session, or in the last minute some " +
			"could not wait any longer. It sends no message.",
		Fix:            "Bring the member back. See [sticky sessions](../load-balancing.md#while-a-member-is-away).",
		SendsNoMessage: true,
	})
	Shared = declare(Kind{
		Name:     "shared",
		Headline: "reports a shared address problem",
		Meaning:  "A shared address has no holder or no standby, or cannot be configured.",
		Fix: "Run `backhand addresses` on each balancer. See [high " +
			"availability](../cluster.md#surviving-the-loss-of-a-front).",
		FollowsLostHost: true,
	})
	Sitemap = declare(Kind{
		Name:    "sitemap",
		Meaning: "A route's sitemap cannot be read, or lists no page of its hosts, or more than fit in memory. Visited pages still get copies.",
		Fix:     "Repair it, or correct [`sitemap`](copies.md#sitemaps). A reload reads it again.",
	})
	Spare = declare(Kind{
		Name:      "spare",
		IsOutlook: true,
		Meaning:   "A farm cannot afford to lose a member.",
		Fix:       "Bring a member back, or add one.",
	})
	Split = declare(Kind{
		Name:    "split",
		Meaning: "A front cannot apply or fetch the shares that `backhand split` has set.",
		Fix:     "Run `backhand split`. See [traffic splitting](routes.md#traffic-splitting).",
	})
	Stalled = declare(Kind{
		Name:    "stalled",
		Meaning: "A client lost connections to a member because it stalled while others waited.",
		Fix:     "See [fair shares](access-rules.md#fair-shares).",
	})
	State = declare(Kind{
		Name: "state",
		Meaning: "`state_dir` is missing or not writable. A restart may lose the node id and drain " +
			"state. Or it holds the state of another cluster.",
		Fix: "Check disk space and permissions, or see [renaming](../operations.md#renaming-a-cluster).",
	})
	Statistic = declare(Kind{
		Name:    "statistic",
		Meaning: "Two pushed statistics differ only in case.",
		Fix:     "Use one spelling.",
	})
	Tracing = declare(Kind{
		Name:    "tracing",
		Meaning: "The collector is unreachable, rejects spans or is too slow, so spans are lost.",
		Fix:     "Check the collector and `tracing.endpoint`. See [tracing](../monitoring.md#tracing).",
	})
	UDPBuffers = declare(Kind{
		Name:    "udp_buffers",
		Meaning: "The kernel limits the UDP buffers, so fast HTTP/3 transfers lose packets.",
		Fix:     "Raise `net.core.rmem_max` and `net.core.wmem_max`. See [HTTP/3](http3.md).",
	})
	Unconfirmed = declare(Kind{
		Name: "unconfirmed",
		Meaning: "Pages were failing a day ago, and nothing has shown since whether they work. They no longer " +
			"count as a problem. This is listed for an hour.",
		Fix:           "Try them yourself, and add those that need no login to [`check_pages`](../failures.md#checked-pages).",
		IsInformation: true,
	})
	Upgrade = declare(Kind{
		Name:    "upgrade",
		Meaning: "`backhand upgrade` failed. The old process is still serving.",
		Fix:     "Fix the reported error before the next restart, and upgrade again.",
	})
	Users = declare(Kind{
		Name: "users",
		Meaning: "A basic authentication password file is unreadable or invalid, so its " +
			"users cannot log in.",
		Fix:           "Fix the file.",
		DeniesClients: true,
	})
	Version = declare(Kind{
		Name:    "version",
		Meaning: "Hosts run different versions of backhand.",
		Fix:     "Finish the upgrade before using new settings.",
	})
)
