package setup

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
)

// chooseBuffering enables or recommends buffering if the origin is Apache with php-fpm.
func (w *wizard) chooseBuffering() error {
	if w.config.Origin == "" {
		return nil
	}
	program := w.portOwner // the web server may not have moved to the origin's port yet
	if u, err := url.Parse(w.config.Origin); err == nil {
		port := parsePort(cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]))
		program = cmp.Or(findPortOwner(netip.AddrPortFrom(loopback, port)), program)
	}
	w.configureBuffering(readSites(w.ctx, program))
	return nil
}

func (w *wizard) configureBuffering(sites *siteInventory) {
	w.config.Buffer = sites.usesProxyFCGI
	if !w.config.Buffer {
		return
	}
	fmt.Fprintln(w.out, "\nApache with php-fpm reads a chunked upload as empty, unless the load balancer buffers it.")
	if w.config.Balancer {
		fmt.Fprintln(w.out, "The routes get buffer = true. Set it on all other load balancers too.")
	} else {
		fmt.Fprintf(w.out, "On each load balancer, set buffer = true in the routes for the farm %s.\n", w.config.Farm)
	}
}
