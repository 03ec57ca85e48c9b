package agent

import (
	"cmp"
	"fmt"
	"net/http"
	"runtime/pprof"
	"strconv"
	"time"

	"backhand/gossip/pace"
)

const maxProfileSeconds = 600

// serveProfile serves the URLs of net/http/pprof. Importing that package would also publish them on
// the default mux of every program that embeds the agent.
func serveProfile(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	switch p := pprof.Lookup(name); {
	case name == "":
		fmt.Fprintln(w, "profile")
		for _, p := range pprof.Profiles() {
			fmt.Fprintln(w, p.Name())
		}
	case name == "profile":
		serveCPUProfile(w, r)
	case p == nil:
		http.Error(w, "unknown profile: /debug/pprof/ lists them", http.StatusNotFound)
	default:
		debug, _ := strconv.Atoi(r.FormValue("debug"))
		_ = p.WriteTo(w, debug) // fails only if the client is gone
	}
}

func serveCPUProfile(w http.ResponseWriter, r *http.Request) {
	seconds, err := strconv.Atoi(cmp.Or(r.FormValue("seconds"), "30"))
	if err != nil || seconds < 1 || seconds > maxProfileSeconds {
		http.Error(w, fmt.Sprint("seconds must be an integer from 1 to ", maxProfileSeconds), http.StatusBadRequest)
		return
	}
	if err := pprof.StartCPUProfile(w); err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	defer pprof.StopCPUProfile()
	pace.Sleep(r.Context(), time.Duration(seconds)*time.Second)
}
