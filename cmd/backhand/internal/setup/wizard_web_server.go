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
	trial   *visitorTrial
}

var (
	errHiddenServer = errors.New("only root can read its configuration: use sudo")
	errInContainer  = errors.New("it runs in a container, whose configuration cannot be read")
)

// planOriginEdit returns the changes with which the application behind an origin sees the visitor. It
// returns nil unless that is a local nginx or Apache. With an error, it has no changes, and a trial only
// if the files could be read.
func planOriginEdit(ctx context.Context, serve config.Serve, a audience) (*originEdit, error) {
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
	e := &originEdit{serverName: process.name, server: process.adapt(server), process: process}
	if process.isInContainer() {
		return e, errInContainer
	}
	if _, err := e.readConfiguration(ctx); err != nil {
		return e, err
	}
	e.trial = e.newTrial(serve.Origin, origin, a)
	_, origin.proxies = a.listProxies()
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

// tryAsItIs runs the trial without the edit.
func (e *originEdit) tryAsItIs(ctx context.Context) trialResult {
	e.trial.isUnedited = len(e.edits) > 0
	e.trial.addLandingPages(ctx)
	return e.trial.run(ctx)
}

// applyAndTry applies the changes, and undoes them unless the trial passes.
func (e *originEdit) applyAndTry(ctx context.Context) (trialResult, error) {
	e.trial.addLandingPages(ctx)
	e.trial.record(ctx)
	if err := e.apply(ctx); err != nil {
		return trialResult{}, err
	}
	result := e.trial.run(ctx)
	if len(result.faults) > 0 || ctx.Err() != nil {
		return result, errors.Join(ctx.Err(), e.undo(ctx))
	}
	return result, nil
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
	a := findAudience(w.parsed, serve.Farm)
	domains, _ := parseDomains(w.opt.Domains) // a later step reports an error
	a.names = append(a.names, domains...)
	e, err := planOriginEdit(w.ctx, *serve, a)
	switch {
	case e == nil, err == nil && len(e.edits) == 0 && w.opt.DryRun:
		return nil
	case err == nil && len(e.edits) == 0:
		if result := e.tryAsItIs(w.ctx); len(result.faults) > 0 {
			return fmt.Errorf("setup: nothing was changed, because %s fails the trial:%s", e.serverName, result.describeFaults())
		}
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
	var result trialResult
	err = w.env.GuardMove(w.ctx, func(ctx context.Context) (err error) {
		result, err = e.applyAndTry(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("setup: nothing was changed, because %s could not be edited: %w\n"+
			"Make the changes above by hand, reload it, and repeat this command", e.serverName, err)
	}
	if len(result.faults) > 0 {
		return fmt.Errorf("setup: the changes to %s were undone, because with them:%s\n"+
			"Then repeat this command. If the page is meant to be private, or to open, instead make the\nprinted changes by hand first",
			e.serverName, result.describeFaults())
	}
	fmt.Fprintf(w.out, "Edited and reloaded %s. %s\n", e.serverName, result.describePass())
	w.originEdits = append(w.originEdits, e)
	return nil
}

// formatEditCommand returns the command that edits the web server of a host that is set up.
func formatEditCommand(serve config.Serve) string {
	return "backhand setup --origin " + human.ShellWord(serve.Origin.String()) + " --farm " + human.ShellWord(serve.Farm)
}

// CheckWebServers runs the trial of each local nginx or Apache for 'backhand doctor'.
func CheckWebServers(ctx context.Context, cfg *config.Config) (results []doctor.Result) {
	if cfg.Node.AnnounceOnly { // its web server gets no request from this host
		return nil
	}
	for _, serve := range cfg.Serve {
		e, err := planOriginEdit(ctx, serve, findAudience(cfg, serve.Farm))
		if e == nil {
			continue
		}
		report := func(state doctor.State, text, remedy string) {
			text = fmt.Sprintf("%s at %v%s", e.serverName, serve.Origin, text)
			results = append(results, doctor.Result{Check: "visitor", State: state, Text: text, Do: strings.Join(strings.Fields(remedy), " ")})
		}
		switch {
		case errors.Is(err, errHiddenServer), errors.Is(err, errInContainer):
			report(doctor.Note, " was not tested", err.Error())
		case err != nil:
			report(doctor.Fail, " may take every visitor for this host", err.Error()+"; see applications.md in the manual")
		default:
			e.reportTrial(ctx, "to edit it, run: "+formatEditCommand(serve), report)
		}
		if origin, _ := parseLocalOrigin(serve.Origin); origin.isOnAllAddresses() {
			report(doctor.Note, " also listens on this host's other addresses",
				"let it listen only on loopback, or clients can bypass the agents and forge their headers")
		}
	}
	return results
}

// reportTrial reports what visitors get. Only requests decide whether the check passes or fails. They
// cannot show what the application is told, so lines that are missing get a note.
func (e *originEdit) reportTrial(ctx context.Context, editRemedy string, report func(state doctor.State, text, remedy string)) {
	result := e.tryAsItIs(ctx)
	for _, f := range result.faults {
		if e.trial.isUnedited {
			f.remedy = editRemedy
		}
		report(doctor.Fail, ": "+f.text, f.remedy)
	}
	switch {
	case len(result.faults) > 0:
	case e.trial.isUnedited:
		report(doctor.Note, " lacks lines that pass on the visitor's address, scheme and host name", editRemedy)
	case len(result.local) > 0:
		report(doctor.Note, " shows "+human.List(result.local, maxListedPages)+" only to this host", localRemedy)
	case result.total == 0:
		report(doctor.Note, " was not tested", "no site for this address was found in its files; open the site from outside")
	case result.tried == 0:
		report(doctor.Note, " was not tested", "it is too busy; try again later")
	default:
		report(doctor.OK, " passes a visitor's trial of "+result.describeCount(), "")
	}
}
