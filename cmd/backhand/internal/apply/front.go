package apply

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"backhand/agent/config"
	"backhand/agent/control"
	"backhand/agent/filecheck"
	"backhand/cmd/backhand/internal/records"
	"backhand/cmd/backhand/internal/remote"
	"backhand/gossip/pace"
	"backhand/gossip/text/human"
)

const (
	recordName = "apply.json"
	// lockWait is how long a command waits for that of another operator.
	lockWait = 2 * time.Minute
)

// System is what a front needs from its operating system, besides files.
type System interface {
	// OwnDirs names the directories beside the configuration file that another program maintains.
	OwnDirs() []string
	// PrepareOrigin lets the web server of a new [[serve]] pass on the visitor's address.
	PrepareOrigin(ctx context.Context, serve config.Serve) error
	// Enable enables and starts a service. It returns [errors.ErrUnsupported] if there is no systemd.
	Enable(ctx context.Context, service string) error
	// Disable disables and stops a service.
	Disable(ctx context.Context, service string) error
}

const (
	agentService   = "backhand.service"
	addressService = "backhand-addresses.service"
)

// Front is one host's side of an apply. All exported fields are required.
type Front struct {
	ConfigPath string // absolute
	StateDir   string
	Agent      *control.Client
	System     System

	server    *remote.Server
	lock      *os.File
	survey    survey
	old, next *config.Config // old is nil if it is missing or invalid
	stage     *stage         // nil if the files stay
	isSource  bool

	isReloaded, isStarted bool // what undo has to take back
}

// Register adds the methods of f to s. Call [Front.Close] after serving.
func (f *Front) Register(s *remote.Server) {
	f.server = s
	remote.Handle(s, lockMethod, f.takeLock)
	remote.Handle(s, readMethod, f.read)
	remote.Handle(s, prepareMethod, f.prepare)
	remote.Handle(s, activateMethod, f.activate)
	remote.Handle(s, keepMethod, f.keep)
	remote.Handle(s, undoMethod, f.undo)
}

// Close goes back unless the operator has kept the result, and releases the lock.
func (f *Front) Close(ctx context.Context) error {
	_, err := f.undo(ctx, struct{}{})
	if f.lock != nil {
		err = errors.Join(err, f.lock.Close())
	}
	return err
}

// dir returns the configuration directory, without symbolic links.
func (f *Front) dir() string {
	dir := filepath.Dir(f.ConfigPath)
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		return resolved
	}
	return dir
}

func (f *Front) takeLock(ctx context.Context, operator string) (_ survey, err error) {
	dir := filepath.Dir(f.ConfigPath)
	if rest, _ := filepath.Rel(dir, f.StateDir); filepath.Base(dir) != "backhand" || filepath.IsLocal(rest) {
		return survey{}, fmt.Errorf("apply copies all of %s, so the configuration needs a directory of its own: "+
			"name that backhand, and keep node.state_dir outside it", dir)
	}
	store := records.Beside(f.StateDir)
	for began, isFirst := time.Now(), true; ; isFirst = false {
		f.lock, err = store.Lock("apply", operator, false)
		if err == nil {
			break
		}
		if !errors.Is(err, records.ErrLocked) || time.Since(began) > lockWait || !pace.Sleep(ctx, 200*time.Millisecond) {
			return survey{}, err
		}
		if isFirst {
			f.server.Progress("waiting: " + err.Error())
		}
	}
	f.survey.LastApply, err = records.Read[*record](store, recordName)
	if err != nil {
		return survey{}, err
	}
	f.old, err = f.load(dir, config.Elsewhere())
	switch _, statErr := os.Stat(f.ConfigPath); {
	case errors.Is(statErr, fs.ErrNotExist):
		f.survey.IsNew = true
	case err != nil: // its agent can still tell, and the new files may repair it
		hosts, _ := f.Agent.Hosts(ctx)
		f.survey.IsFront = (len(hosts) == 0 && f.survey.LastApply != nil) || (len(hosts) > 0 && hosts[0].IsFront)
	default:
		f.survey.IsFront, f.survey.IsApart = len(f.old.Route) > 0 && !f.old.Node.AnnounceOnly, f.old.Proxy.NoCompareRoutes
		for _, site := range f.old.Sites {
			f.survey.Sites = append(f.survey.Sites, site.Names...)
		}
	}
	return f.survey, nil
}

// read checks this front's files, and returns them.
func (f *Front) read(context.Context, struct{}) (p proposal, err error) {
	f.isSource = true
	if err := f.check(f.dir()); err != nil {
		return p, err
	}
	p.Address, p.Warnings = f.next.Node.Address.Addr(), f.next.Warnings
	for r := range config.FarmRoutes(f.next) {
		p.Routed = append(p.Routed, r.Farms()...)
	}
	p.Files, err = readTree(f.dir())
	return p, err
}

func (f *Front) check(dir string) (err error) {
	f.next, err = f.load(dir, config.ForRun())
	if err != nil {
		return err
	}
	return f.next.CheckNames()
}

// prepare builds and checks this front's new directory.
func (f *Front) prepare(ctx context.Context, p proposal) (result plan, err error) {
	if !f.isSource {
		result, err = f.buildStage(p)
		if err != nil {
			return result, err
		}
		if err := f.check(f.stage.path()); err != nil {
			return result, err
		}
	}
	lost := slices.DeleteFunc(slices.Clone(f.survey.Sites), func(name string) bool {
		return slices.ContainsFunc(f.next.Sites, func(s config.Site) bool { return slices.Contains(s.Names, name) })
	})
	if len(lost) > 0 {
		result.Notes = append(result.Notes, "no route will list "+human.List(slices.Compact(lost), 8)+" any more")
	}
	result.Dangers = filecheck.Warnings(ctx, f.Agent, f.next)
	if text, err := f.Agent.CutOff(ctx, f.next); err == nil && text != "" {
		result.Dangers = append(result.Dangers, text)
	}
	return result, nil
}

func (f *Front) buildStage(p proposal) (result plan, _ error) {
	if f.lock == nil || (!f.survey.IsNew && !f.survey.IsFront) {
		return result, errors.New("it is no front")
	}
	files, err := readTree(f.dir())
	if err != nil {
		return result, err
	}
	for _, t := range []tree{files, p.Files} {
		maps.DeleteFunc(t, func(name string, _ file) bool {
			first, _, _ := strings.Cut(name, "/")
			return slices.Contains(f.System.OwnDirs(), first) || !filepath.IsLocal(name)
		})
	}
	source, sourceErr := newLayout(p.Files)
	old, oldErr := newLayout(files)
	if err := errors.Join(sourceErr, oldErr); err != nil {
		return result, err
	}
	next := merge(source, old, p.Routed)
	if f.survey.IsNew {
		next = adopt(source, p.Address, findOwnAddress(p.Address))
	} else {
		result.Conflicts, result.Notes = f.findConflicts(source, old, p.Known), describeOwnServes(source, old)
	}
	result.Changes = describeChanges(files, next)
	if f.survey.IsNew {
		result.Changes = "set up a new front, with " + human.List(listChanges(nil, next), 8) + "\n"
	}
	f.stage = &stage{dir: f.dir()}
	return result, f.stage.build(files, next)
}

// findConflicts returns the files that would be replaced in a version that the source has never seen.
// Before the first apply, nothing tells which side has changed.
func (f *Front) findConflicts(source, old layout, known []manifest) []string {
	if f.survey.LastApply == nil {
		return nil
	}
	here := old.manifest()
	return slices.DeleteFunc(here.differences(source.manifest()), func(name string) bool {
		return slices.ContainsFunc(known, func(m manifest) bool { return m[name] == here[name] })
	})
}

func describeOwnServes(source, old layout) (notes []string) {
	var farms []string
	theirs := source.serves()
	for farm, own := range old.serves() {
		if other, ok := theirs[farm]; ok && plainText([]table{own}) != plainText([]table{other}) {
			farms = append(farms, farm)
		}
	}
	slices.Sort(farms)
	if farms != nil {
		notes = append(notes, "it keeps its own [[serve]] for "+human.List(farms, 8))
	}
	return notes
}

// findOwnAddress returns the address from which this host would reach another. It sends nothing.
func findOwnAddress(other netip.Addr) netip.Addr {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(other, 9)))
	if err != nil {
		return other // the check then says that the address is not this host's
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}
