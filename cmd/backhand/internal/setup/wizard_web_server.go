package setup

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/agent/healthcheck"
	"backhand/gossip/doctor"
	"backhand/gossip/text/human"
)

// This file edits a web server that already listens at an origin. A move makes the same edits.

// originEdit is the edit of a running web server.
type originEdit struct {
	serverEdit
	process serverProcess
}

var (
	errHiddenServer = errors.New("only root can read its configuration: use sudo")
	errInContainer  = errors.New("it runs in a container, whose configuration cannot be read")
)

// planOriginEdit returns the changes with which the application behind an origin sees the visitor. It
// returns nil unless that is a local nginx or Apache. With an error, only the server is set.
func planOriginEdit(ctx context.Context, serve config.Serve) (*originEdit, error) {
	origin, isLocal := parseLocalOrigin(serve.Origin)
	if !isLocal || serve.Conns.SendProxy != 0 {
		return nil, nil
	}
	process, isVisible := origin.findProcess()
	if !isVisible && os.Geteuid() != 0 {
		return findHiddenServer(ctx, serve.Origin)
	}
	server, isKnown := webServers[process.name]
	if !isKnown {
		return nil, nil
	}
	e := &originEdit{serverEdit{serverName: process.name, server: process.adapt(server)}, process}
	if process.isInContainer() {
		return e, errInContainer
	}
	if _, err := e.readConfiguration(ctx); err != nil {
		return e, err
	}
	err := e.passVisitor(stageFinal, origin)
	e.dropUnchanged()
	return e, err
}

// findHiddenServer recognizes another user's nginx or Apache by its response.
func findHiddenServer(ctx context.Context, origin *url.URL) (*originEdit, error) {
	ctx, cancel := context.WithTimeout(ctx, checkSearchTimeout)
	defer cancel()
	res, err := fetchHeaders(ctx, healthcheck.Config{URL: origin}, &url.URL{Path: missingPath})
	if err != nil {
		return nil, nil
	}
	product, _, _ := strings.Cut(res.Header.Get("Server"), "/")
	if name := map[string]string{"nginx": "nginx", "Apache": "apache2"}[product]; name != "" {
		return &originEdit{serverName: name, server: webServers[name]}, errHiddenServer
	}
	return nil, nil
}

// apply writes the changes and reloads the server. It undoes them if the server's own test fails.
func (e *originEdit) apply(ctx context.Context) error {
	if err := e.checkUnchanged(); err != nil {
		return err
	}
	if err := e.writeStage(ctx, stageFinal); err != nil {
		return errors.Join(err, e.writeStage(context.WithoutCancel(ctx), stageOriginal))
	}
	if err := e.process.reload(ctx, e.server.reloadSignal); err != nil {
		return errors.Join(err, e.undo(ctx))
	}
	return nil
}

func (e *originEdit) undo(ctx context.Context) error {
	ctx = context.WithoutCancel(ctx)
	if err := e.writeStage(ctx, stageOriginal); err != nil {
		return err
	}
	return e.process.reload(ctx, e.server.reloadSignal)
}

// runSteps runs steps that change nothing but the web servers, and undoes that if one fails. Those
// edits cannot wait, because later steps examine the application through them.
func (w *wizard) runSteps(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			for _, e := range slices.Backward(w.originEdits) {
				fmt.Fprintf(w.out, "Undoing the changes to %s.\n", e.serverName)
				err = errors.Join(err, e.undo(w.ctx))
			}
			return err
		}
	}
	return nil
}

// editWebServer edits the web server of the farm that the command is about, unless it moves.
func (w *wizard) editWebServer() error {
	serve := findServe(w.parsed, w.config.Farm)
	if serve == nil || w.move != nil || w.parsed.Node.AnnounceOnly {
		return nil
	}
	e, err := planOriginEdit(w.ctx, *serve)
	switch {
	case e == nil, err == nil && len(e.edits) == 0:
		return nil
	case errors.Is(err, errInContainer), err != nil && w.opt.DryRun:
		fmt.Fprintf(w.out, "\nwarning: %s takes every visitor for this host, unless it has these lines; %v:\n%s\n",
			e.serverName, err, e.server.advice)
		return nil
	case err != nil:
		return fmt.Errorf("setup: nothing was changed, because %s may take every visitor for this host: %w\n"+
			"It needs these lines; see applications.md in the manual:\n%s", e.serverName, err, e.server.advice)
	}
	fmt.Fprintf(w.out, "\nThese changes let %s pass on each visitor's address, scheme and host name:\n", e.serverName)
	e.WriteDiff(w.out)
	if w.opt.DryRun {
		return nil
	}
	if answer, err := w.prompt("Apply them?", "yes"); err != nil || !slices.Contains([]string{"", "y", "yes"}, strings.ToLower(answer)) {
		return fmt.Errorf("setup: nothing was changed: make the changes above in %s, and repeat this command", e.serverName)
	}
	if err := w.env.GuardMove(w.ctx, e.apply); err != nil {
		return fmt.Errorf("setup: nothing was changed, because %s could not be edited: %w\n"+
			"Make the changes above by hand, reload it, and repeat this command", e.serverName, err)
	}
	fmt.Fprintf(w.out, "Edited and reloaded %s.\n", e.serverName)
	w.originEdits = append(w.originEdits, e)
	return nil
}

// formatEditCommand returns the command that edits the web server of a host that is set up.
func formatEditCommand(serve config.Serve) string {
	return "backhand setup --origin " + human.ShellWord(serve.Origin.String()) + " --farm " + human.ShellWord(serve.Farm)
}

// CheckWebServers tests for 'backhand doctor' whether each local nginx or Apache passes on the
// visitor's address, scheme and host name.
func CheckWebServers(ctx context.Context, cfg *config.Config) (results []doctor.Result) {
	if cfg.Node.AnnounceOnly { // its web server gets no request from this host
		return nil
	}
	for _, serve := range cfg.Serve {
		e, err := planOriginEdit(ctx, serve)
		if e == nil {
			continue
		}
		server := fmt.Sprintf("%s at %v", e.serverName, serve.Origin)
		r := doctor.Result{Check: "visitor", State: doctor.Fail, Text: server + " may take every visitor for this host"}
		switch {
		case errors.Is(err, errHiddenServer), errors.Is(err, errInContainer):
			r.State, r.Text, r.Do = doctor.Note, server+" was not tested", err.Error()
		case err != nil:
			r.Do = strings.Join(strings.Fields(err.Error()), " ") + "; see applications.md in the manual"
		case len(e.edits) > 0:
			r.Text = server + " does not pass on all of the visitor's address, scheme and host name"
			r.Do = "to edit it, run: " + formatEditCommand(serve)
		default:
			r.State, r.Text = doctor.OK, server+" is configured to pass on the visitor's address, scheme and host name"
		}
		results = append(results, r)
		if origin, _ := parseLocalOrigin(serve.Origin); origin.isOnAllAddresses() {
			results = append(results, doctor.Result{
				Check: "visitor", State: doctor.Note, Text: server + " also listens on this host's other addresses",
				Do: "let it listen only on loopback, or clients can bypass the agents and forge their headers",
			})
		}
	}
	return results
}
