package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"backhand/contrib/internal/repo"
	"backhand/contrib/internal/wait"
)

const (
	pgoCommand   = "pgo"   // the subcommand that regenerates release.pgo
	mutexCommand = "mutex" // the subcommand that reports contended locks
)

// pgoMix lists the tests of each row that release.pgo is made from.
var pgoMix = []struct{ row, tests string }{
	{"four", "k64,nk64,b8k,b30k,b100k,post64k"},
	{"four-log", "k64"},
	{"hop", "k64,b8k,b30k,post64k"},
	{"hop-keys", "k64"},
	{"tls", "h1,64x1,browser,h2-100k"},
	{siteRow, siteTest},
	{siteAgentsRow, siteTest},
	{siteCompressRow, siteTest},
}

func runPGO(ctx context.Context, args []string, progress io.Writer) error {
	root, err := repo.FindRoot()
	if err != nil {
		return err
	}
	f := flag.NewFlagSet(pgoCommand, flag.ContinueOnError)
	output := f.String("o", filepath.Join(root, repo.ReleaseProfile), "the file to write")
	if err := parseOnlyFlags(f, args, progress); err != nil {
		return err
	}
	b, err := newProfilingBench(ctx, options{rows: siteRows(), duration: 2 * time.Second}, progress)
	if err != nil {
		return err
	}
	defer b.close()
	var all []string
	for _, m := range pgoMix {
		files, _, err := b.profile(ctx, "cpu", m.row, m.tests, 1)
		if err != nil {
			return err
		}
		all = append(all, files...)
	}
	var merged bytes.Buffer
	if err := runPprof(ctx, &merged, progress, append([]string{"-proto"}, all...)...); err != nil {
		return err
	}
	profile, err := removeDirectories(&merged)
	if err != nil {
		return err
	}
	return os.WriteFile(*output, profile, 0o644)
}

func runMutex(ctx context.Context, args []string, out, progress io.Writer) error {
	if err := parseOnlyFlags(flag.NewFlagSet(mutexCommand, flag.ContinueOnError), args, progress); err != nil {
		return err
	}
	b, err := newProfilingBench(ctx, options{duration: 8 * time.Second}, progress)
	if err != nil {
		return err
	}
	defer b.close()
	for _, m := range []struct{ row, title string }{{"four", "One agent"}, {"hop", "A member's agent"}} {
		files, requests, err := b.profile(ctx, "mutex", m.row, "k64", 8)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "\n%s: waits per 100,000 of %d requests, by the function that held the lock\n", m.title, requests)
		if err := runPprof(ctx, out, progress, "-top", "-nodecount=12", "-sample_index=contentions",
			`-hide=^(internal/)?sync\.|^runtime\.unlock`, fmt.Sprint("-divide_by=", float64(requests)/1e5), files[0]); err != nil {
			return err
		}
	}
	return nil
}

// newProfilingBench builds backhand with conf/profile_hook.go.txt, so that the product needs no
// code for profiling, and starts the origin.
func newProfilingBench(ctx context.Context, opt options, progress io.Writer) (*bench, error) {
	root, err := repo.FindRoot()
	if err != nil {
		return nil, err
	}
	opt.useProcStat = true
	b, err := newBench(opt, progress)
	if err != nil {
		return nil, err
	}
	hook, err := renderConfig("profile_hook.go.txt", templateData{Run: b.dir})
	overlay := filepath.Join(b.dir, "overlay.json")
	if err == nil {
		text, _ := json.Marshal(map[string]map[string]string{"Replace": {filepath.Join(root, "cmd/backhand/profile_hook.go"): hook}})
		err = os.WriteFile(overlay, text, 0o600)
	}
	if err == nil {
		err = b.ensureBinary(ctx, "-trimpath", "-pgo=off", "-overlay="+overlay)
	}
	if err == nil {
		err = b.startOrigin(ctx)
	}
	if err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

// profile runs tests on a row and returns a profile of each agent, the member's first. The kind is
// "cpu" or "mutex".
func (b *bench) profile(ctx context.Context, kind, rowKey, testKeys string, threads int) (files []string, requests int, err error) {
	rows, rowErr := selectByName("row", rowKey, knownRows())
	tests, testErr := selectByName("tests", testKeys, allTests())
	if err := errors.Join(rowErr, testErr); err != nil {
		return nil, 0, err
	}
	rows[0].threads = threads
	sub, err := b.backhandSubject(rows[0], backhandName, b.binary)
	if err != nil {
		return nil, 0, err
	}
	for i := range sub.commands {
		files = append(files, filepath.Join(b.dir, fmt.Sprint(rowKey, i, ".pprof")))
		sub.commands[i].env = []string{"BENCH_PROFILE=" + kind, "BENCH_PROFILE_FILE=" + files[i]}
	}
	srv, err := b.startProxy(ctx, sub)
	if err != nil {
		return nil, 0, err
	}
	defer srv.kill()
	toggleProfiles(srv)
	for _, t := range tests {
		var s sample
		duration := b.opt.duration
		if t.spec.Site {
			duration *= 3 // it is the most realistic load
		}
		r, err := b.runLoad(ctx, srv, t.spec, duration, &s)
		if err != nil {
			return nil, 0, err
		}
		if s.Bad > 0 || r.Requests == 0 {
			return nil, 0, fmt.Errorf("%w: %s, %s: %d responses; %s", errBadResponses, rowKey, t.key, r.Requests, s.Reason)
		}
		fmt.Fprintf(b.progress, "%s %s: %d requests\n", rowKey, t.key, r.Requests)
		requests += r.Requests
	}
	toggleProfiles(srv)
	return files, requests, waitForFiles(ctx, files)
}

func toggleProfiles(srv *server) {
	for _, c := range srv.children {
		_ = c.Cmd.Process.Signal(syscall.SIGWINCH) // if it has exited, its profile will be missing
	}
}

func waitForFiles(ctx context.Context, files []string) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for len(files) > 0 {
		if _, err := os.Stat(files[0]); err == nil {
			files = files[1:]
		} else if wait.Sleep(ctx, 20*time.Millisecond) != nil {
			return fmt.Errorf("an agent wrote no profile: %w", err)
		}
	}
	return nil
}

func runPprof(ctx context.Context, out, progress io.Writer, args ...string) error {
	c := exec.CommandContext(ctx, "go", append([]string{"tool", "pprof", "-symbolize=none"}, args...)...)
	c.Stdout, c.Stderr = out, progress
	if err := c.Run(); err != nil {
		return fmt.Errorf("go tool pprof: %w", err)
	}
	return nil
}

// removeDirectories shortens each absolute path in a pprof profile to its last element. The profile
// is a gzipped protocol buffer, whose fields are all numbers or length-prefixed.
func removeDirectories(profile io.Reader) ([]byte, error) {
	const lengthPrefixed, stringTableTag = 2, 6<<3 | 2
	zr, err := gzip.NewReader(profile)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(zr)
	if err != nil {
		return nil, err
	}
	var fields []byte
	for in := bytes.NewBuffer(data); in.Len() > 0; {
		tag, tagErr := binary.ReadUvarint(in)
		number, err := binary.ReadUvarint(in)
		if tagErr != nil || err != nil || (tag&7 == lengthPrefixed && number > uint64(in.Len())) {
			return nil, errors.New("the profile is truncated")
		}
		var value []byte
		if tag&7 == lengthPrefixed {
			value = in.Next(int(number))
		}
		if tag == stringTableTag && filepath.IsAbs(string(value)) {
			value = []byte(filepath.Base(string(value)))
			number = uint64(len(value))
		}
		fields = append(binary.AppendUvarint(binary.AppendUvarint(fields, tag), number), value...)
	}
	var out bytes.Buffer
	zw := gzip.NewWriter(&out)
	_, _ = zw.Write(fields) // a bytes.Buffer never fails
	err = zw.Close()
	return out.Bytes(), err
}
