package load

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
)

// runHTTP3Connection dials one QUIC connection and keeps its streams busy until the run ends or a
// request fails.
func (l *tlsLoad) runHTTP3Connection() error {
	ctx, cancel := context.WithDeadline(context.Background(), l.end)
	defer cancel()
	conn, err := quic.DialAddr(ctx, l.spec.Addr.String(), ClientTLS(http3.NextProtoH3), nil)
	if err != nil {
		return err
	}
	defer conn.CloseWithError(quic.ApplicationErrorCode(http3.ErrCodeNoError), "")
	client := (&http3.Transport{DisableCompression: true}).NewClientConn(conn)
	req := (&http.Request{URL: &url.URL{Scheme: "https", Host: host, Path: l.spec.Path}, Method: http.MethodGet, Header: http.Header{}}).WithContext(ctx)
	for _, f := range l.spec.requestHeaders() {
		req.Header.Add(f[0], f[1])
	}
	var wg sync.WaitGroup
	for range l.spec.Streams {
		wg.Go(func() {
			defer cancel()
			for l.fetchHTTP3(client, req) == nil {
			}
		})
	}
	wg.Wait()
	return io.EOF
}

func (l *tlsLoad) fetchHTTP3(client *http3.ClientConn, req *http.Request) error {
	sentAt := time.Now()
	res, err := client.RoundTrip(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	n, err := io.Copy(io.Discard, res.Body)
	if err == nil {
		l.updateResult(func(r *Result) { r.Bytes += n })
		l.recordResponse(l.targets[0], sentAt, res.StatusCode == http.StatusOK, n)
	}
	return err
}
