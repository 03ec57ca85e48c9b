package agent

import (
	"errors"
	"fmt"
	"net"

	"github.com/coreos/go-systemd/v22/activation"
	"github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sys/unix"
)

// Inherited returns the listeners passed by systemd socket activation (see sd_listen_fds(3)), if
// any. It unsets the activation environment variables, so only the first call returns them.
func Inherited() ([]net.Listener, error) {
	var out []net.Listener
	var errs []error
	for i, f := range activation.Files(true) {
		var ln net.Listener
		listens, err := unix.GetsockoptInt(int(f.Fd()), unix.SOL_SOCKET, unix.SO_ACCEPTCONN)
		if err == nil && listens == 0 {
			err = errors.New("not a listening socket; the socket unit needs ListenStream= " +
				"and Accept=no; for HTTP/3, the agent opens the UDP port itself")
		}
		if err == nil {
			ln, err = net.FileListener(f)
		}
		_ = f.Close() // ln has its own descriptor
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

// Notify sends state to the service manager with sd_notify(3). Without one it does nothing.
func Notify(state string) error {
	_, err := daemon.SdNotify(false, state)
	return err
}

// States for the service manager.
const (
	notifyReady    = daemon.SdNotifyReady
	notifyStopping = daemon.SdNotifyStopping
)

// notifyReloading returns the reloading state with the timestamp that Type=notify-reload requires.
func notifyReloading() string {
	var now unix.Timespec
	if unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) != nil {
		return daemon.SdNotifyReloading
	}
	return fmt.Sprintf("%s\nMONOTONIC_USEC=%d", daemon.SdNotifyReloading, now.Nano()/1000)
}

// notify calls Options.Notify if it is set.
func (a *Agent) notify(state string) {
	if a.opt.Notify == nil {
		return
	}
	if err := a.opt.Notify(state); err != nil {
		a.log.Warn("cannot notify the service manager", "err", err)
	}
}
