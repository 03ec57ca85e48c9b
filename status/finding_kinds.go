package status

// findingKind describes one value of [Finding.Kind].
type findingKind struct {
	name string
	// headline follows the agent's name in the verdict. Only kinds that can affect users without
	// showing in the request metrics have one.
	headline string
	// isClusterWide omits the agent's name, because the problem may be on another host.
	isClusterWide bool
	// isOutlook marks a risk that this package derives for [View.Outlook]. It has no metric.
	isOutlook bool
	// meaning and fix are Markdown for contrib/docs/reference/findings.md, which is generated from
	// them.
	meaning, fix string
}

// findingHeadline returns the verdict's text for a kind, or "" if the kind does not affect it.
func findingHeadline(kind, agent string) string {
	for _, k := range findingKinds {
		switch {
		case k.name != kind || k.headline == "":
		case k.isClusterWide:
			return k.headline
		default:
			return agent + " " + k.headline
		}
	}
	return ""
}

// findingKinds lists every kind that backhand reports. Alerts depend on the names.
var findingKinds = []findingKind{
	{
		name:    "access",
		meaning: "A request can bypass an access rule, or a file of networks is empty.",
		fix:     "Follow the warning that `backhand check` prints. See [security](../access.md).",
	},
	{
		name:    "access_differs",
		meaning: "Another agent accepts clients for the same farm with different access rules.",
		fix:     "Set `clients = false` on its listeners, or give both agents the same rules.",
	},
	{
		name: "address",
		meaning: "The configuration names an IP address that no interface has yet. The agent runs " +
			"without it.",
		fix: "Add the address to an interface, or correct the setting.",
	},
	{
		name:     "alone",
		headline: "receives no beats",
		meaning:  "All peers went silent at once, so this host is probably cut off.",
		fix:      "Check the link and firewalls on the gossip port. Run `backhand doctor`.",
	},
	{
		name:    "answers",
		meaning: "A member sends malformed or ambiguous HTTP responses.",
		fix:     "Fix the server or script. See [HTTP compliance](http.md).",
	},
	{
		name:    "ban",
		meaning: "The table of bans is full, or cannot be exchanged with another agent.",
		fix:     "Follow the remedy in the finding. See [bans](../access.md#bans).",
	},
	{
		name:    "buffer",
		meaning: "Bodies could not be buffered in the last 10 minutes.",
		fix:     "Raise `proxy.buffer_total`, or make `proxy.buffer_dir` writable.",
	},
	{
		name:     "certificate",
		headline: "has a certificate problem",
		meaning: "A certificate is unusable, expires soon, or could not be ordered, stored or " +
			"shared.",
		fix: "Follow the remedy in the finding. See [TLS](../https.md).",
	},
	{
		name:    "clear_text",
		meaning: "Requests travel unencrypted to a node with a public address outside the local network.",
		fix: "Turn on [TLS between agents](../https.md#tls-between-agents). If the network encrypts them, " +
			"set `gossip.tls = false`.",
	},
	{
		name:     "clone",
		headline: "sees a duplicate node id",
		meaning:  "Two agents have the same node id, usually because a disk was copied.",
		fix:      "Stop one agent, remove its `state_dir` and start it again.",
	},
	{
		name:     "closed",
		headline: "has disabled a protected feature",
		meaning: "A key, token, network or CA file is unreadable. The feature it " +
			"protects rejects all requests.",
		fix: "Fix the path or the permissions of that file.",
	},
	{
		name:    "control",
		meaning: "The control socket cannot be opened, so commands cannot reach the agent.",
		fix:     "Let the agent write to `state_dir`. `SIGHUP` still reloads.",
	},
	{
		name: "demoted",
		meaning: "A member gets less traffic because it returns far more errors, 4xx or redirects " +
			"than its farm. The finding names the failing requests; it still gets the others.",
		fix: "Check the application on that member.",
	},
	{
		name:          "deployment",
		headline:      "A deployment has failed or is stuck",
		isClusterWide: true,
		meaning:       "`backhand deploy` failed on a host or found a bad release, or `deploy` or `drain --wait` is stuck.",
		fix:           "See [failed hosts](../deploying.md#rolling-back) and [waits](../deploying.md#when-deploy-waits).",
	},
	{
		name:     "dns_failover",
		headline: "reports a DNS problem",
		meaning: "Clients fail at a published address, a host has left DNS without a drain, or a name " +
			"server is behind. Or DNS failover cannot maintain the records.",
		fix: "Follow the remedy in the finding. See [the outside check](status.md#the-outside-check) " +
			"and [DNS failover](../cluster.md#dns-failover).",
	},
	{
		name:    "error_page",
		meaning: "The file of an error page is unreadable or too large, so the page is not used.",
		fix:     "Fix the file. See [error pages](../routing.md#error-pages).",
	},
	{
		name: "events",
		meaning: "Events cannot be saved in `state_dir`, or the event file was damaged or from a " +
			"newer release when the agent started.",
		fix: "Check disk space and permissions. See [event history](agent.md#event-history).",
	},
	{
		name:    "farm",
		meaning: "A route's farm has no members, none is available, or its application is in maintenance.",
		fix:     "Check the farm name, the health checks and the drain state.",
	},
	{
		name:    "figures",
		meaning: "Load metrics are unreadable, stale, or distorted by a cgroup limit or CPU steal.",
		fix:     "Follow the remedy in the finding.",
	},
	{
		name:    "file",
		meaning: "Hosts with the same role use different configuration files.",
		fix:     "Copy the intended file to each host and reload.",
	},
	{
		name:     "handshake",
		headline: "fails most TLS handshakes of a site",
		meaning:  "Most clients of a site that was being served fail the TLS handshake.",
		fix:      "Install a valid certificate with its intermediates. See [TLS](certificates.md#rejected-certificates).",
	},
	{
		name:    "heartbeat",
		meaning: "The socket for Apache mod_heartbeat messages cannot be opened.",
		fix:     "Check the addresses in `[heartbeat]`.",
	},
	{
		name: "hold",
		meaning: "Requests are waiting for a usable member (`hold`), or in the last minute some " +
			"expired or exceeded the limit.",
		fix: "Start or undrain a member. See [timeouts and retries](../failures.md#holding-requests).",
	},
	{
		name:     "hop",
		headline: "cannot reach all peers",
		meaning:  "Beats from a node arrive, but requests cannot be forwarded to it.",
		fix:      "Check its `node.address`, `gossip.accept`, keys and firewall.",
	},
	{
		name:    "http3",
		meaning: "The UDP port of a listener with `http3` is not being served. Clients use TCP.",
		fix:     "Free the UDP port, or allow the agent to bind it. See [HTTP/3](http3.md).",
	},
	{
		name:    "igmp",
		meaning: "A switch stops delivering multicast, typically IGMP snooping without a querier.",
		fix:     "Enable a querier, or use unicast. See [networking](../cluster.md#connecting-the-hosts).",
	},
	{
		name:    "keys",
		meaning: "The key file changed but is invalid, or would cut this agent off from its peers.",
		fix:     "Correct the file. See [cluster keys](../cluster.md#keys).",
	},
	{
		name:    "late",
		meaning: "Beats are sent late because the host is short of CPU.",
		fix:     "Reduce the load, or raise the agent's priority.",
	},
	{
		name:     "listen",
		headline: "has a failed listener",
		meaning:  "A listener cannot be opened. The agent keeps retrying.",
		fix:      "Free the port, or change `listen.address`.",
	},
	{
		name:    "log",
		meaning: "The access log cannot be written, and lines are lost.",
		fix:     "Check disk space, permissions and the reader of the pipe.",
	},
	{
		name:    "lookup",
		meaning: "DNS lookups fail. The last known addresses stay in use.",
		fix:     "Check the name servers in `/etc/resolv.conf`.",
	},
	{
		name:     "loopback",
		headline: "cannot exchange beats",
		meaning:  "The agent does not receive its own multicast or broadcast beats.",
		fix:      "Check the host firewall and `gossip.accept`.",
	},
	{
		name: "map",
		meaning: "The status page is reachable only from its own host. This is information, not a " +
			"fault.",
		fix: "Add the operators' network to `status.allow`.",
	},
	{
		name:    "mixed_releases",
		meaning: "A farm's hosts have had different `version` labels for 30 s, and no deployment is in progress.",
		fix:     "Deploy to the hosts that have the wrong version, or drain them. See [two versions at once](../deploying.md#two-versions-at-once).",
	},
	{
		name:    "name",
		meaning: "Two nodes have the same name.",
		fix:     "Give each a unique `node.name` or host name.",
	},
	{
		name:     "no_routes",
		headline: "has no routes",
		meaning: "The agent accepts clients but has no `[[route]]` or `[[serve]]`, so every " +
			"request gets 404.",
		fix: "Add a route, or set `clients = false` on a listener that is only for the status page.",
	},
	{
		name:     "nobody",
		headline: "receives no beats",
		meaning:  "Gossip is configured, but no other agent has been seen.",
		fix:      "Compare `cluster`, `gossip.accept` and the keys. Run `backhand doctor`.",
	},
	{
		name:    "notify",
		meaning: "The last notification could not be delivered. This lasts a day, or until one is.",
		fix:     "Follow the remedy, and run `backhand doctor --notify`. See [notifications](../monitoring.md#notifications).",
	},
	{
		name:     "outage",
		headline: "cannot exchange beats",
		meaning:  "Sending or receiving beats fails, for example because the interface is down.",
		fix:      "Check the interface and its routes.",
	},
	{
		name: "overload",
		meaning: "Requests are queued because a farm is overloaded. It names the heaviest group of clients " +
			"or URL, and why this host's limit began.",
		fix: "If this lasts, add servers, [ban](../access.md#bans) unwanted clients, or " +
			"[cache](../headers.md#caching-with-nginx) the URL.",
	},
	{
		name:    "paused",
		meaning: "The agent's process or host was recently paused.",
		fix:     "Check for VM migration, `SIGSTOP` or CPU starvation.",
	},
	{
		name: "proxy",
		meaning: "Most recent requests come from Cloudflare, which is not a trusted proxy. This needs " +
			"`status.recent_requests`.",
		fix: "Run `backhand setup --behind cloudflare`. See [Cloudflare](../headers.md#cloudflare).",
	},
	{
		name: "rate",
		meaning: "Most rate-limited requests come from one proxy, so its clients share a limit; " +
			"or a cluster-wide limit lacks enforced keys.",
		fix: "Add your proxy to `proxy.trusted_proxies`, or enforce keys.",
	},
	{
		name:     "redirect",
		headline: "sees a redirect loop",
		meaning:  "A site redirects requests to their own URL, so clients get no page.",
		fix:      "See [redirect loops](../troubleshooting.md#redirect-loops).",
	},
	{
		name:    "reload",
		meaning: "The last reload failed. The previous configuration is still in use.",
		fix:     "Run `backhand check`, correct the file and reload.",
	},
	{
		name:    "retry_404",
		meaning: "In the last minute, the rate limit of `retry_404` kept requests from being repeated.",
		fix:     "Finish the deployment, or block the client that requests missing files.",
	},
	{
		name: "room",
		meaning: "Connections or requests were delayed or rejected because of the file " +
			"descriptor or memory limit, or a feature used up its share of the memory.",
		fix: "Raise the limit. See [limits](limits.md).",
	},
	{
		name: "routes_differ",
		meaning: "Another load balancer has had different routes for the same site, or different sites " +
			"at a shared address, for 30 s.",
		fix: "Give both the same routes, or set `proxy.compare_routes = false` on one.",
	},
	{
		name: "service",
		meaning: "The authentication service of a route failed in the last minute, so requests " +
			"were rejected.",
		fix: "Start the service, or check its log. See [single sign-on](../access.md#single-sign-on).",
	},
	{
		name:     "shared",
		headline: "reports a shared address problem",
		meaning:  "A shared address has no holder or no standby, or cannot be configured.",
		fix: "Run `backhand addresses` on each balancer. See [high " +
			"availability](../cluster.md#surviving-the-loss-of-a-load-balancer).",
	},
	{
		name:      "spare",
		isOutlook: true,
		meaning:   "A farm cannot afford to lose a member.",
		fix:       "Bring a member back, or add one.",
	},
	{
		name:    "split",
		meaning: "A load balancer cannot apply or fetch the shares that `backhand split` has set.",
		fix:     "Run `backhand split`. See [traffic splitting](routes.md#traffic-splitting).",
	},
	{
		name:    "stalled",
		meaning: "A client lost connections to a member because it stalled while others waited.",
		fix:     "See [fair shares](access-rules.md#fair-shares).",
	},
	{
		name: "state",
		meaning: "`state_dir` is missing or not writable. A restart may lose the node id and drain " +
			"state. Or it holds the state of another cluster.",
		fix: "Check disk space and permissions, or see [renaming](../operations.md#renaming-a-cluster).",
	},
	{
		name:    "statistic",
		meaning: "Two pushed statistics differ only in case.",
		fix:     "Use one spelling.",
	},
	{
		name:    "tracing",
		meaning: "The collector is unreachable, rejects spans or is too slow, so spans are lost.",
		fix:     "Check the collector and `tracing.endpoint`. See [tracing](../monitoring.md#tracing).",
	},
	{
		name:    "udp_buffers",
		meaning: "The kernel limits the UDP buffers, so fast HTTP/3 transfers lose packets.",
		fix:     "Raise `net.core.rmem_max` and `net.core.wmem_max`. See [HTTP/3](http3.md).",
	},
	{
		name:      "uncounted",
		isOutlook: true,
		meaning:   "Some agents are too old to report their traffic, so cluster totals omit it.",
		fix:       "Upgrade those agents.",
	},
	{
		name:    "upgrade",
		meaning: "`backhand upgrade` failed. The old process is still serving.",
		fix:     "Fix the reported error before the next restart, and upgrade again.",
	},
	{
		name: "users",
		meaning: "A basic authentication password file is unreadable or invalid, so its " +
			"users cannot log in.",
		fix: "Fix the file.",
	},
	{
		name:    "version",
		meaning: "Hosts run different versions of backhand.",
		fix:     "Finish the upgrade before using new settings.",
	},
}
