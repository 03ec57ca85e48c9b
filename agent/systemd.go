package agent

import (
	"errors"
	"fmt"
	"net"

	"github.com/coreos/go-systemd/v22/activation"
	"github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sys/unix"
)

// Inherited returns the listening sockets that this process was started with, by the protocol of systemd's socket
// activation (sd_listen_fds(3)); none without such a service manager. It removes what it was told by from the environment,
// so that it may be called once.
func Inherited() ([]net.Listener, error) {
	var out []net.Listener
	var errs []error
	for i, f := range activation.Files(true) {
		var ln net.Listener
		listens, err := unix.GetsockoptInt(int(f.Fd()), unix.SOL_SOCKET, unix.SO_ACCEPTCONN)
		if err == nil && listens == 0 {
			err = errors.New("not a listening socket; the socket unit needs ListenStream= " +
				"and Accept=no")
		}
		if err == nil {
			ln, err = net.FileListener(f)
		}
		_ = f.Close() // ln has a copy
		if err != nil {
			errs = append(errs, fmt.Errorf("socket %d from the service manager: %w", i+1, err))
			continue
		}
		out = append(out, ln)
	}
	if err := errors.Join(errs...); err != nil {
		closeAll(out)
		return nil, err
	}
	return out, nil
}

// Notify tells the service manager how the agent is, by sd_notify(3). Without one, nothing happens.
func Notify(state string) error {
	_, err := daemon.SdNotify(false, state)
	return err
}

// What the service manager is told.
const (
	notifyReady    = daemon.SdNotifyReady
	notifyStopping = daemon.SdNotifyStopping
)

// notifyReloading comes with the time, which services of Type=notify-reload must give.
func notifyReloading() string {
	var now unix.Timespec
	if unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) != nil {
		return daemon.SdNotifyReloading
	}
	return fmt.Sprintf("%s\nMONOTONIC_USEC=%d", daemon.SdNotifyReloading, now.Nano()/1000)
}

// notify tells the service manager, if there is one.
func (a *Agent) notify(state string) {
	if a.opt.Notify == nil {
		return
	}
	if err := a.opt.Notify(state); err != nil {
		a.log.Warn("cannot notify the service manager", "err", err)
	}
}
