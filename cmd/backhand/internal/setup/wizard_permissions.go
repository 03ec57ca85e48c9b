package setup

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"

	"backhand/gossip/node"
)

// checkServiceAccess refuses the sockets and files in the flags that root can open and the agent
// cannot. setup's other tests would pass, because they run as root.
func (w *wizard) checkServiceAccess() error {
	if os.Geteuid() != 0 {
		return nil
	}
	service, _ := queryServiceUser(w.ctx) // without systemd, the agent may run as any user
	if service == nil {
		return nil
	}
	var servers []*url.URL
	if serve := findServe(w.parsed, w.config.Farm); serve != nil {
		servers = append(servers, serve.Origin)
	}
	if len(w.config.Servers) > 0 {
		for _, m := range w.parsed.Farm[0].Member {
			servers = append(servers, m.URL)
		}
	}
	for _, server := range servers {
		socket, isSocket := node.SocketPath(node.HostPort(server))
		if !isSocket {
			continue
		}
		if remedy := service.ConnectRemedy(socket); remedy != "" {
			return fmt.Errorf("setup: nothing was changed, because backhand.service cannot connect to %s: %s", socket, remedy)
		}
	}
	if file := w.opt.ACMECA; filepath.IsAbs(file) && (service.HiddenDir(file) != "" || len(service.Unreadable([]string{file})) > 0) {
		return fmt.Errorf("setup: nothing was changed, because backhand.service cannot read %s: give --acme-ca a "+
			"relative path, so that setup copies the file", file)
	}
	return nil
}
