package agent

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"backhand/gossip/text/human"
)

// maxCommandBytes limits the body of a request on the control socket.
const maxCommandBytes = 64 << 10

// handleJSON returns a handler that decodes the request, calls run, and encodes its result.
func handleJSON[In, Out any](run func(context.Context, In) (Out, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var in In
		if !readJSON(w, r, &in) {
			return
		}
		out, err := run(r.Context(), in)
		if err != nil {
			writeError(w, err)
			return
		}
		writeJSON(w, out)
	}
}

// serveJSON returns a handler that responds with the result of get.
func serveJSON[Out any](get func() Out) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, get()) }
}

// readJSON decodes the request into v, or responds with 400 and returns false.
func readJSON[T any](w http.ResponseWriter, r *http.Request, v *T) bool {
	// The server notices a closed connection only after the end of the body.
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxCommandBytes))
	if err == nil {
		err = json.Unmarshal(body, v)
	}
	if err != nil {
		writeError(w, statusError{err, http.StatusBadRequest})
	}
	return err == nil
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // fails only if the client has gone
}

// statusError is an error with the status code of its response.
type statusError struct {
	error
	code int
}

// writeError responds with the code of a statusError, or else with 409. The text may quote other
// nodes, so control characters are replaced.
func writeError(w http.ResponseWriter, err error) {
	code := http.StatusConflict
	if e, ok := errors.AsType[statusError](err); ok {
		code = e.code
	}
	http.Error(w, human.Printable(err.Error()), code)
}
