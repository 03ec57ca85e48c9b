package healthcheck

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// workerCounts are an origin's process or thread counts as reported by its status page. The worker
// that serves the page counts as busy.
type workerCounts struct {
	busy  int
	total int // maximum number of workers, or 0 if unknown
}

// maxWorkers is the largest worker count accepted from a status page.
const maxWorkers = 1 << 20

// parseStatus parses a status page, detecting its format from the content:
//
//   - Apache mod_status with "?auto": busy is BusyWorkers. The total is the scoreboard length
//     including open slots (MaxRequestWorkers), or busy plus idle without a scoreboard.
//   - nginx stub_status: busy is Reading plus Writing. The total is unknown.
//   - php-fpm, as text or JSON: busy is "active processes". "total processes" counts running
//     processes, so it is the maximum (pm.max_children) only with the static process manager.
func parseStatus(page []byte) (workerCounts, error) {
	page = bytes.TrimSpace(page)
	if bytes.HasPrefix(page, []byte("{")) {
		return parseFPMJSON(page)
	}
	if bytes.HasPrefix(page, []byte("<")) {
		return workerCounts{}, errors.New("status page: got HTML or XML, want text or JSON (for " +
			"mod_status, " + `add "?auto")`)
	}
	f := parseStatusFields(string(page))
	switch {
	case f.has("Active connections"):
		return parseStubStatus(f)
	case f.has("active processes"):
		return parseFPM(f)
	case f.has("BusyWorkers"), f.has("Scoreboard"), f.has("BusyServers"):
		return parseModStatus(f)
	}
	return workerCounts{}, errors.New("status page: unknown format, want mod_status (?auto), " +
		"stub_status or php-fpm")
}

// statusFields holds the "name: value" lines of a status page.
type statusFields map[string]string

func parseStatusFields(page string) statusFields {
	f := statusFields{}
	for line := range strings.Lines(page) {
		name, value, ok := strings.Cut(line, ":")
		// The first occurrence wins, because php-fpm's "full" page repeats names.
		name = strings.TrimSpace(name)
		if ok && !f.has(name) {
			f[name] = strings.TrimSpace(value)
		}
	}
	return f
}

func (f statusFields) has(name string) bool {
	_, ok := f[name]
	return ok
}

func (f statusFields) count(name string) (int, error) { return parseCount(name, f[name]) }

func parseCount(name, s string) (int, error) {
	n, err := strconv.Atoi(s)
	if err != nil || n < 0 || n > maxWorkers {
		return 0, fmt.Errorf("status page: %s is %.20q, want a number from 0 to %d", name, s, maxWorkers)
	}
	return n, nil
}

// parseModStatus parses mod_status ?auto output. Apache 1.3 calls workers "servers".
func parseModStatus(f statusFields) (workerCounts, error) {
	board := f["Scoreboard"]
	kind := "Workers"
	switch {
	case f.has("BusyServers"):
		kind = "Servers"
	case !f.has("BusyWorkers"):
		return workerCounts{busy: countBusyInScoreboard(board), total: len(board)}, nil
	}
	busy, errB := f.count("Busy" + kind)
	idle, errI := f.count("Idle" + kind)
	if err := errors.Join(errB, errI); err != nil {
		return workerCounts{}, err
	}
	if f.has("GracefulWorkers") { // newer versions omit these from BusyWorkers, but they are busy
		graceful, err := f.count("GracefulWorkers")
		if err != nil {
			return workerCounts{}, err
		}
		busy += graceful
	}
	return workerCounts{busy: busy, total: max(busy+idle, len(board))}, nil
}

// countBusyInScoreboard counts busy workers as mod_status does: all slots except waiting (_),
// starting (S), idle cleanup (I) and open (.).
func countBusyInScoreboard(board string) int {
	busy := 0
	for i := range len(board) {
		if !strings.ContainsRune("_SI.", rune(board[i])) {
			busy++
		}
	}
	return busy
}

// parseStubStatus parses nginx's page, which ends with "Reading: 6 Writing: 179 Waiting: 106".
func parseStubStatus(f statusFields) (workerCounts, error) {
	words := strings.Fields("Reading: " + f["Reading"])
	busy := 0
	for i, name := range []string{"Reading:", "Writing:"} {
		if len(words) < 2*i+2 || words[2*i] != name {
			return workerCounts{}, errors.New(`status page: stub_status without "Reading: N Writing: N"`)
		}
		n, err := parseCount(strings.TrimSuffix(name, ":"), words[2*i+1])
		if err != nil {
			return workerCounts{}, err
		}
		busy += n
	}
	return workerCounts{busy: busy}, nil
}

// parseFPM parses php-fpm's status page.
func parseFPM(f statusFields) (workerCounts, error) {
	busy, errB := f.count("active processes")
	total, errT := f.count("total processes")
	if err := errors.Join(errB, errT); err != nil {
		return workerCounts{}, err
	}
	if f["process manager"] != "static" {
		return workerCounts{busy: busy}, nil
	}
	return workerCounts{busy: busy, total: max(busy, total)}, nil
}

// parseFPMJSON parses php-fpm's status page in its "?json" format.
func parseFPMJSON(page []byte) (workerCounts, error) {
	var p struct {
		Manager string      `json:"process manager"`
		Active  json.Number `json:"active processes"`
		Total   json.Number `json:"total processes"`
	}
	if err := json.Unmarshal(page, &p); err != nil {
		// Truncate the error, because it may quote the page.
		return workerCounts{}, errors.New("status page: php-fpm JSON: " + truncateReason(err.Error()))
	}
	return parseFPM(statusFields{
		"process manager": p.Manager, "active processes": p.Active.String(), "total processes": p.Total.String(),
	})
}
