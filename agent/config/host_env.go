package config

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-sockaddr"
	"golang.org/x/sys/unix"
)

// Env describes the host against which a configuration is validated.
type Env struct {
	Hostname   string           // "" if unknown
	Interfaces sockaddr.IfAddrs // every address of every interface
	CPUs       float64          // default for serve.capacity; positive
	OpenFiles  int              // file descriptor limit; 0 if unknown
	Now        time.Time        // used to check certificate expiry

	// LookupEnv resolves ${NAME}. If it is nil, no variables are set.
	LookupEnv func(name string) (value string, isSet bool)
	// Nonlocal reports whether listeners may bind non-local IPv4 or IPv6 addresses. Nil means no.
	Nonlocal func(is4 bool) bool
	// Writable returns an error if a file or directory is neither writable nor creatable. It has no
	// side effects.
	Writable func(path string) error
	// ReadFile returns a file that the configuration names, such as a certificate.
	ReadFile func(file string) ([]byte, error)
	// ReadDir lists a directory of included files. If it is nil, include is an error.
	ReadDir func(dir string) ([]fs.DirEntry, error)
	// ReadSecret returns the contents and permissions of a secret file.
	ReadSecret func(file string) (text []byte, perm fs.FileMode, err error)
}

// System returns the Env of this host. CPUs is GOMAXPROCS, which respects cgroup limits.
func System() (Env, error) {
	ifs, err := sockaddr.GetAllInterfaces()
	if err != nil {
		return Env{}, fmt.Errorf("list network interfaces: %w", err)
	}
	host, err := os.Hostname()
	if err != nil {
		host = "" // node.name is then required
	}
	return Env{
		Hostname: host, Interfaces: ifs, CPUs: float64(runtime.GOMAXPROCS(0)), OpenFiles: openFileLimit(), Now: time.Now(),
		LookupEnv: os.LookupEnv, Nonlocal: allowsNonlocalBind, Writable: checkWritable, ReadFile: readFile, ReadSecret: readSecret,
		ReadDir: os.ReadDir,
	}, nil
}

// allowsNonlocalBind reads the ip_nonlocal_bind sysctl for IPv4 or IPv6.
func allowsNonlocalBind(is4 bool) bool {
	file := "/proc/sys/net/ipv6/ip_nonlocal_bind"
	if is4 {
		file = "/proc/sys/net/ipv4/ip_nonlocal_bind"
	}
	text, err := os.ReadFile(file)
	return err == nil && strings.TrimSpace(string(text)) != "0"
}

// openFileLimit returns the file descriptor limit, which the Go runtime has already raised.
func openFileLimit() int {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return int(min(limit.Cur, math.MaxInt32)) // RLIM_INFINITY would overflow
}

// maxReferencedFileSize limits the size of a file that the configuration names. The largest are
// lists of networks, and this is enough for half a million.
const maxReferencedFileSize = 16 << 20

// readFile reads a regular file. It rejects other kinds, such as pipes, which could block.
func readFile(file string) ([]byte, error) {
	st, err := os.Stat(file)
	switch {
	case err != nil:
		return nil, err
	case !st.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file", file)
	case st.Size() > maxReferencedFileSize:
		return nil, fmt.Errorf("%s has %d bytes: the maximum is %d", file, st.Size(), maxReferencedFileSize)
	}
	return os.ReadFile(file)
}

// checkWritable checks write access to file or, if it does not exist, to its nearest ancestor.
func checkWritable(file string) error {
	if st, err := os.Stat(file); err == nil && !st.IsDir() { // also a pipe or a device
		if st.Mode().Type() == fs.ModeSocket {
			return fmt.Errorf("%s is a socket, which cannot be opened as a file", file)
		}
		if err := unix.Faccessat(unix.AT_FDCWD, file, unix.W_OK, unix.AT_EACCESS); err != nil {
			return fmt.Errorf("write to %s: %w", file, err)
		}
		return nil
	}
	for dir := file; ; {
		st, err := os.Stat(dir)
		if errors.Is(err, os.ErrNotExist) && dir != filepath.Dir(dir) {
			dir = filepath.Dir(dir)
			continue
		}
		if err != nil {
			return err
		}
		if !st.IsDir() {
			return fmt.Errorf("%s is not a directory", dir)
		}
		if err := unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK|unix.X_OK, unix.AT_EACCESS); err != nil {
			return fmt.Errorf("write to %s: %w", dir, err)
		}
		return nil
	}
}

// isLocalAddr reports whether a is a loopback address or assigned to this host.
func (e Env) isLocalAddr(a netip.Addr) bool {
	return a.IsLoopback() || slices.ContainsFunc(e.Interfaces, func(i sockaddr.IfAddr) bool {
		return interfaceAddr(i) == a
	})
}

// addrsOfFamily returns the host's IPv4 or IPv6 interface addresses.
func (e Env) addrsOfFamily(is4 bool) (out sockaddr.IfAddrs) {
	for _, i := range e.Interfaces {
		if a := interfaceAddr(i); a.IsValid() && a.Is4() == is4 {
			out = append(out, i)
		}
	}
	return out
}

// interfaceOf returns the name of the interface that has a, or "". All loopback addresses match.
func (e Env) interfaceOf(a netip.Addr) string {
	for _, i := range e.Interfaces {
		if x := interfaceAddr(i); x == a || (x.IsLoopback() && a.IsLoopback()) {
			return i.Name
		}
	}
	return ""
}

// hasFamily reports whether the named interface has an IPv4 (is4) or IPv6 address.
func (e Env) hasFamily(name string, is4 bool) bool {
	return slices.ContainsFunc(e.addrsOfFamily(is4), func(i sockaddr.IfAddr) bool { return i.Name == name })
}

// interfaceAddr returns the IP address of i, or the zero Addr if it has none.
func interfaceAddr(i sockaddr.IfAddr) netip.Addr {
	ip := sockaddr.ToIPAddr(i.SockAddr)
	if ip == nil {
		return netip.Addr{}
	}
	a, _ := netip.AddrFromSlice(*(*ip).NetIP())
	return a.Unmap()
}

const maxListedInterfaces = 24

// formatInterfaces formats addresses for a message: "lo 127.0.0.1, eth0 10.58.4.1".
func formatInterfaces(ifs sockaddr.IfAddrs) string {
	if len(ifs) == 0 {
		return "(no addresses)"
	}
	var out []string
	for i, a := range ifs {
		if i == maxListedInterfaces {
			out = append(out, fmt.Sprintf("and %d more", len(ifs)-i))
			break
		}
		out = append(out, a.Name+" "+interfaceAddr(a).String())
	}
	return strings.Join(out, ", ")
}
