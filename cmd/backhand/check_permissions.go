package main

import (
	"context"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"strings"

	"backhand/agent/config"
	"backhand/candidacy"
	"backhand/cmd/backhand/internal/setup"
	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// serviceAccessWarnings warns root about files that it can use but the agent's service cannot.
func serviceAccessWarnings(ctx context.Context, cfg *config.Config) (warnings []string) {
	if os.Geteuid() != 0 {
		return nil
	}
	service := setup.FindServiceUser(ctx)
	if service == nil {
		return nil
	}
	// The service reaches its own directories through mounts, and not as other processes do.
	files := slices.DeleteFunc(referencedFiles(cfg.Path), func(file string) bool {
		return strings.HasPrefix(file, cfg.Node.StateDir+"/") || strings.HasPrefix(file, "/run/credentials/")
	})
	if cfg.Path == defaultConfigPath {
		files = append(files, cfg.Path)
	}
	unreadable := service.Unreadable(files)
	for _, file := range files {
		remedy, shown := "", cfg.Hide(file)
		switch dir := service.HiddenDir(file); {
		case dir != "":
			remedy = fmt.Sprintf("the service cannot see %s, so move the file to /etc/backhand", dir)
		case !slices.Contains(unreadable, file):
			continue
		case service.Group == "":
			remedy = "give a group access to it, and add that group to SupplementaryGroups in the service"
		default:
			permissions := "r"
			if info, err := os.Stat(file); err == nil && info.IsDir() {
				permissions = "rx"
			}
			remedy = fmt.Sprintf("let the group %s enter the directories above it, and run "+
				"chgrp %[1]s %[2]s && chmod g+%[3]s %[2]s", service.Group, human.ShellWord(shown), permissions)
		}
		warnings = append(warnings, fmt.Sprintf("backhand.service cannot read %s: %s", shown, remedy))
	}
	return append(warnings, socketAndLogWarnings(service, cfg)...)
}

func socketAndLogWarnings(service *setup.ServiceUser, cfg *config.Config) (warnings []string) {
	warn := func(action, file, remedy string) {
		if remedy == "" {
			return
		}
		if shown := cfg.Hide(file); shown != file { // the remedy may name a part of the hidden value
			file, remedy = shown, "write the path without a variable to see the fix"
		}
		warnings = append(warnings, fmt.Sprintf("backhand.service cannot %s %s: %s", action, file, remedy))
	}
	for _, socket := range serverSockets(cfg) {
		warn("connect to", socket, service.ConnectRemedy(socket))
	}
	for _, l := range cfg.Listen {
		if socket, ok := strings.CutPrefix(l.Address, "unix:"); ok {
			warn("listen on", socket, service.ListenRemedy(socket))
		}
	}
	warn("write", cfg.Log.Access, service.LogRemedy(cfg.Log.Access))
	return warnings
}

// serverSockets returns the Unix sockets to which the agent connects.
func serverSockets(cfg *config.Config) (sockets []string) {
	add := func(u *url.URL) {
		if u == nil {
			return
		}
		if socket, ok := node.SocketPath(node.HostPort(u)); ok {
			sockets = append(sockets, socket)
		}
	}
	for _, s := range cfg.Serve {
		add(s.Origin)
		add(s.StatusURL)
	}
	for _, f := range cfg.Farm {
		for _, m := range f.Member {
			add(m.URL)
		}
	}
	slices.Sort(sockets)
	return slices.Compact(sockets)
}

// referencedFiles returns the files that are read when a configuration is loaded. Included files and
// their directories count only for the service's own configuration, since another may be a draft.
func referencedFiles(configFile string) (files []string) {
	env, err := config.System()
	// A pipe cannot be read a second time.
	if info, statErr := os.Stat(configFile); err != nil || statErr != nil || !info.Mode().IsRegular() {
		return nil
	}
	readFile := env.ReadFile
	readDir := env.ReadDir
	readSecret := env.ReadSecret
	env.ReadFile = func(file string) ([]byte, error) {
		if configFile == defaultConfigPath || !strings.HasSuffix(file, ".toml") {
			files = append(files, file)
		}
		return readFile(file)
	}
	env.ReadDir = func(dir string) ([]fs.DirEntry, error) {
		if configFile == defaultConfigPath {
			files = append(files, dir)
		}
		return readDir(dir)
	}
	env.ReadSecret = func(file string) ([]byte, fs.FileMode, error) {
		files = append(files, file)
		return readSecret(file)
	}
	if text, err := os.ReadFile(configFile); err == nil {
		// The caller has validated it.
		_, _ = config.Parse(configFile, text, env, candidacy.Builtin())
	}
	slices.Sort(files)
	return slices.Compact(files)
}
