package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/google/renameio/v2"
	"github.com/rogpeppe/go-internal/diff"
)

// serverEdit holds the files of a web server's configuration, and the changes to them.
type serverEdit struct {
	serverName string
	server     webServer
	edits      []fileEdit // the main file is first, until dropUnchanged
}

// The stages that the web server's configuration goes through, in order. Only a move has the second.
const (
	stageOriginal = iota
	stageBothPorts
	stageFinal
)

type fileEdit struct {
	file           string
	listedAs       []string // the names by which the web server includes the file
	contentByStage [3]string
	newFileMode    fs.FileMode // 0 if the file exists before the edit
	isSecret       bool
}

func newFileEdit(file, text string, mode fs.FileMode) fileEdit {
	return fileEdit{file: file, contentByStage: [3]string{stageBothPorts: text, stageFinal: text}, newFileMode: mode}
}

// readConfiguration loads the web server's files into e.edits.
func (e *serverEdit) readConfiguration(ctx context.Context) (*siteInventory, error) {
	listed, err := runCommand(ctx, e.server.listFilesCommand...)
	if err != nil {
		return nil, err
	}
	sites := new(siteInventory)
	for _, found := range e.server.filePattern.FindAllStringSubmatch(listed, -1) {
		file, err := filepath.EvalSymlinks(found[1]) // preserve the symlinks in sites-enabled
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(e.edits, func(f fileEdit) bool { return f.file == file }); i >= 0 {
			e.edits[i].listedAs = append(e.edits[i].listedAs, found[1])
			continue
		}
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		text := string(data)
		if err := e.server.scan(text, sites); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		e.edits = append(e.edits, fileEdit{file: file, listedAs: []string{found[1]}, contentByStage: [3]string{text, text, text}})
	}
	return sites, nil
}

// passVisitor edits a stage so that the application behind an origin sees the visitor's address,
// scheme and host name. Otherwise every visitor would count as this host, and get its local pages.
func (e *serverEdit) passVisitor(stage int, o localOrigin) error {
	files := e.listFiles(stage)
	existing := len(files)
	for range 2 { // a module that is now loaded may activate other settings
		if err := e.server.passVisitor(&files, o); err != nil {
			return err
		}
	}
	for _, f := range files[existing:] {
		e.addFile(stage, f.names[0], *f.text)
	}
	return nil
}

// listFiles returns the files that exist in a stage.
func (e *serverEdit) listFiles(stage int) (files configFiles) {
	for i, f := range e.edits {
		if f.newFileMode == 0 || f.contentByStage[stage] != "" {
			files = append(files, configFile{f.listedAs, &e.edits[i].contentByStage[stage]})
		}
	}
	return files
}

// addFile plans a new file, unless an earlier run has left it.
func (e *serverEdit) addFile(stage int, file, text string) {
	if _, err := os.Lstat(file); err == nil {
		return
	}
	i := slices.IndexFunc(e.edits, func(f fileEdit) bool { return f.file == file })
	if i < 0 {
		added := fileEdit{file: file, listedAs: []string{file}, newFileMode: 0o644}
		if source, err := os.Stat(strings.TrimSuffix(file, copySuffix)); err == nil && source.Mode()&0o004 == 0 {
			added.newFileMode = 0o600 // it may have passwords
		}
		i = len(e.edits)
		e.edits = append(e.edits, added)
	}
	e.edits[i].contentByStage[stage] = text
}

func (e *serverEdit) dropUnchanged() {
	e.edits = slices.DeleteFunc(e.edits, func(f fileEdit) bool {
		return f.contentByStage[stageFinal] == f.contentByStage[stageOriginal]
	})
}

// WriteDiff shows the planned changes, except for the contents of private keys. It compares a new
// copy with its source.
func (e *serverEdit) WriteDiff(w io.Writer) {
	for _, f := range e.edits {
		if f.isSecret {
			fmt.Fprintf(w, "new file %s: a copy of the certificate and its key\n", f.file)
			continue
		}
		source, before := f.file, []byte(f.contentByStage[stageOriginal])
		if f.newFileMode != 0 {
			source = strings.TrimSuffix(f.file, copySuffix)
			before, _ = os.ReadFile(source) // empty unless it is a copy
		}
		fmt.Fprintf(w, "%s", diff.Diff(source, before, f.file, []byte(f.contentByStage[stageFinal])))
	}
}

// writeNames lists the files on one line for each directory.
func (e *serverEdit) writeNames(w io.Writer) {
	byDir := map[string][]string{}
	for _, f := range e.edits {
		dir, name := filepath.Split(f.file)
		if f.newFileMode != 0 {
			name += " (new)"
		}
		byDir[dir] = append(byDir[dir], name)
	}
	for _, dir := range slices.Sorted(maps.Keys(byDir)) {
		fmt.Fprintf(w, "  %s: %s\n", filepath.Clean(dir), strings.Join(byDir[dir], ", "))
	}
}

// checkUnchanged returns an error if somebody has edited a file since readConfiguration.
func (e *serverEdit) checkUnchanged() error {
	for _, f := range e.edits {
		if now, _ := os.ReadFile(f.file); string(now) != f.contentByStage[stageOriginal] {
			return fmt.Errorf("%s changed while setup was running", f.file)
		}
	}
	return nil
}

// writeStage writes the files of a stage, and lets the web server test them.
func (e *serverEdit) writeStage(ctx context.Context, stage int) (err error) {
	for _, f := range e.edits {
		err = errors.Join(err, f.apply(stage))
	}
	if err == nil {
		_, err = runCommand(ctx, e.server.configTestCommand...)
	}
	return err
}

func (f fileEdit) apply(stage int) error {
	_, err := os.Lstat(f.file)
	switch missing := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR); {
	case f.newFileMode == 0:
		return replaceFile(f.file, f.contentByStage[stage])
	case stage == stageOriginal && !missing:
		return os.Remove(f.file)
	case stage != stageOriginal && missing:
		return createFile(f.file, f.contentByStage[stage], f.newFileMode)
	}
	return nil
}

// replaceFile atomically replaces the contents of a file, and preserves its owner and mode.
func replaceFile(file, text string) error {
	info, err := os.Stat(file)
	if now, _ := os.ReadFile(file); err != nil || string(now) == text {
		return err
	}
	if err := renameio.WriteFile(file, []byte(text), info.Mode().Perm(), renameio.WithTempDir(filepath.Dir(file))); err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	return os.Chown(file, int(owner.Uid), int(owner.Gid))
}
