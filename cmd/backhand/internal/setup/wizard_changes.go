package setup

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/diff"
)

// editTables is [configText.editTables] for all files.
func (w *wizard) editTables(name string, edit func(table *configText)) {
	w.text.editTables(name, edit)
	for _, file := range slices.Sorted(maps.Keys(w.included)) {
		text := w.included[file]
		text.editTables(name, edit)
		w.included[file] = text
	}
	for _, file := range w.listNewIncludes() {
		text := configText(w.newFiles[file])
		text.editTables(name, edit)
		w.newFiles[file] = string(text)
	}
}

// listNewIncludes returns the new files that are no secrets.
func (w *wizard) listNewIncludes() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.newFiles)), func(file string) bool { return filepath.Ext(file) != ".toml" })
}

// planInclude returns the path of a new file in conf.d, which the configuration then includes.
func (w *wizard) planInclude(name string) (file string, _ error) {
	dir := filepath.Join(filepath.Dir(w.opt.ConfigPath), "conf.d")
	file = filepath.Join(dir, name+".toml")
	if _, err := os.Lstat(file); err == nil || w.newFiles[file] != "" {
		return "", fmt.Errorf("setup: nothing was changed, because %s exists, but is for something else: rename it", file)
	}
	if !w.original.includes(file) {
		w.text.addToList("", "include", filepath.Join(dir, "*.toml"), "Further files, such as one for each site.")
	}
	return file, nil
}

// fileChange holds the contents of an existing file.
type fileChange struct{ file, before, after string }

// listChanges returns the files that have been edited. Each keeps its kind of line end.
func (w *wizard) listChanges() (all []fileChange) {
	for _, file := range slices.Sorted(maps.Keys(w.original.contents)) {
		c := fileChange{file, w.original.contents[file], string(w.included[file])}
		if file == w.opt.ConfigPath {
			c.after = string(w.text)
		}
		if c.after == toLineFeeds.Replace(c.before) {
			continue
		}
		if strings.Contains(c.before, "\r\n") {
			c.after = strings.ReplaceAll(c.after, "\n", "\r\n")
		}
		all = append(all, c)
	}
	return all
}

func (w *wizard) printChanges() {
	fmt.Fprint(w.out, "\nNothing was changed. The change would be:\n\n")
	changes := w.listChanges()
	for _, file := range w.listNewIncludes() {
		changes = append(changes, fileChange{file: file, after: w.newFiles[file]})
	}
	for _, c := range changes {
		fmt.Fprintf(w.out, "%s", diff.Diff(c.file, []byte(toLineFeeds.Replace(c.before)), c.file, []byte(toLineFeeds.Replace(c.after))))
	}
}

// saveAndReload writes the files. If that fails, or a running agent refuses them, it puts the old
// ones back.
func (w *wizard) saveAndReload() error {
	created, err := w.createNewFiles()
	if err == nil {
		err = w.saveChanges()
	}
	if err == nil {
		return nil
	}
	for _, c := range w.listChanges() {
		if restoreErr := replaceTarget(c.file, c.before); restoreErr != nil { // it needs the new files
			return fmt.Errorf("setup: the change has failed, and %s cannot be restored: %w", c.file, restoreErr)
		}
	}
	removeFiles(created)
	return err
}

func (w *wizard) saveChanges() error {
	if len(w.newFiles) > 0 {
		fmt.Fprintf(w.out, "\nWrote %s.\n", strings.Join(slices.Sorted(maps.Keys(w.newFiles)), ", "))
	}
	for _, c := range w.listChanges() {
		if err := replaceTarget(c.file, c.after); err != nil {
			return fmt.Errorf("setup: %w: run as root", err)
		}
		fmt.Fprintf(w.out, "Changed %s.\n", c.file)
	}
	if _, err := w.env.View(w.ctx, w.opt.ConfigPath); err != nil {
		if !w.startServices {
			fmt.Fprintf(w.out, "It was not reloaded: %v\n", err)
		}
		return nil
	}
	fmt.Fprintln(w.out, "\n$ backhand reload")
	if w.env.Reload(w.ctx, w.opt.ConfigPath) != nil {
		return errors.New("setup: the agent refused the change, so the file was restored")
	}
	return nil
}

// replaceTarget is like replaceFile, and keeps a symbolic link.
func replaceTarget(file, text string) error {
	target, err := filepath.EvalSymlinks(file)
	if err != nil {
		return err
	}
	return replaceFile(target, text)
}
