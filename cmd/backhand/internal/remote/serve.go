package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"backhand/agent/control"
)

const (
	// greeting is an assistant's first line. A login script may print others before it.
	greeting = "backhand assist 1"

	// The operator's side sends an empty frame at each pingInterval.
	pingInterval = 5 * time.Second
	silenceLimit = 30 * time.Second

	helloMethod = "hello"
)

// frame is a message in either direction. A request has a method. It is answered by any number of
// frames with progress, and then by one that is final.
type frame struct {
	Method   string          `json:"method,omitempty"`
	Body     json.RawMessage `json:"body,omitempty"`
	Progress string          `json:"progress,omitempty"`
	IsFinal  bool            `json:"final,omitempty"`
	Error    string          `json:"error,omitempty"`
}

// Identity is what an assistant says about its host.
type Identity struct {
	Addresses []netip.Addr `json:"addresses"` // of its interfaces
	// Hosts is the cluster as its agent sees it, beginning with the host itself. If it is empty,
	// AgentProblem says why.
	Hosts        []control.Host `json:"hosts"`
	AgentProblem string         `json:"agent_problem"`
}

// HasAgent reports whether the host's agent is running.
func (id Identity) HasAgent() bool { return len(id.Hosts) > 0 }

// Server is an assistant. It answers one request at a time.
type Server struct {
	handlers map[string]func(context.Context, json.RawMessage) (json.RawMessage, error)
	mu       sync.Mutex // guards out
	out      *json.Encoder
}

// NewServer returns an assistant for the host of an agent, which need not be running.
func NewServer(agent *control.Client) *Server {
	s := &Server{handlers: map[string]func(context.Context, json.RawMessage) (json.RawMessage, error){}}
	Handle(s, helloMethod, func(ctx context.Context, _ struct{}) (id Identity, _ error) {
		addrs, err := net.InterfaceAddrs()
		for _, a := range addrs {
			if network, err := netip.ParsePrefix(a.String()); err == nil {
				id.Addresses = append(id.Addresses, network.Addr())
			}
		}
		hosts, agentErr := agent.Hosts(ctx)
		switch {
		case errors.Is(agentErr, errors.ErrUnsupported):
			return id, agentErr
		case agentErr != nil:
			id.AgentProblem = agentErr.Error()
		}
		id.Hosts = hosts
		return id, err
	})
	return s
}

// Handle registers a method. Its context ends when the operator stops the command or is lost. The
// result reaches the operator even together with an error.
func Handle[In, Out any](s *Server, method string, f func(context.Context, In) (Out, error)) {
	s.handlers[method] = func(ctx context.Context, body json.RawMessage) (json.RawMessage, error) {
		var in In
		if err := json.Unmarshal(body, &in); err != nil {
			return nil, err
		}
		out, err := f(ctx, in)
		text, encodeErr := json.Marshal(out)
		return text, errors.Join(err, encodeErr)
	}
}

// Progress sends a line of text about the current request.
func (s *Server) Progress(line string) { s.send(frame{Progress: line}) }

func (s *Server) send(f frame) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.out.Encode(f) // the work goes on without the operator
}

// Serve answers requests until in ends or is silent, or ctx is done. It lets the last one finish.
func (s *Server) Serve(ctx context.Context, in io.Reader, out io.Writer) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.out = json.NewEncoder(out)
	fmt.Fprint(out, "\n"+greeting+"\n")
	requests, silence := make(chan frame, 1), time.AfterFunc(silenceLimit, cancel)
	defer silence.Stop()
	go func() {
		defer cancel()
		for d := json.NewDecoder(heardReader{in, silence}); ctx.Err() == nil; {
			var f frame
			if d.Decode(&f) != nil {
				return
			}
			if f.Method != "" {
				requests <- f
			}
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return
		case f := <-requests:
			s.send(s.answer(ctx, f))
		}
	}
}

func (s *Server) answer(ctx context.Context, request frame) frame {
	handler := s.handlers[request.Method]
	if handler == nil {
		return frame{IsFinal: true, Error: "its version of backhand is too old: upgrade it"}
	}
	body, err := handler(ctx, request.Body)
	if err != nil {
		return frame{IsFinal: true, Body: body, Error: err.Error()}
	}
	return frame{IsFinal: true, Body: body}
}

// heardReader restarts a timer whenever data arrives.
type heardReader struct {
	io.Reader
	silence *time.Timer
}

func (r heardReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.silence.Reset(silenceLimit)
	return n, err
}
