package load

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"backhand/contrib/internal/wait"
	"backhand/contrib/testbed/trace"
)

func (r *runner) playEvents(ctx context.Context, events []trace.Event) error {
	for _, e := range events {
		if err := wait.Sleep(ctx, time.Until(r.startTime.Add(e.At))); err != nil {
			return err
		}
		if err := r.applyEvent(ctx, e); err != nil {
			return err
		}
	}
	return nil
}

// applyEvent sends an event to the member's origin and to the ideal balancer, if any.
func (r *runner) applyEvent(ctx context.Context, e trace.Event) error {
	to := []string{r.spec.Members[e.Member]}
	if r.spec.IdealControl != "" {
		to = append(to, r.spec.IdealControl)
	}
	values := url.Values{
		"member": {strconv.Itoa(e.Member)}, "slowness": {fmt.Sprint(e.Slowness)}, "fails": {fmt.Sprint(e.Fails)},
	}
	for _, addr := range to {
		if _, err := r.fetch(ctx, http.MethodPut, addr, "/control?"+values.Encode()); err != nil {
			return err
		}
	}
	return nil
}

// fetch returns the response body. A status other than 200 is an error.
func (r *runner) fetch(ctx context.Context, method, addr, target string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+addr+target, nil)
	if err != nil {
		return "", err
	}
	res, err := r.client.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s http://%s%s: %s: %.300q", method, addr, target, res.Status, body)
	}
	return string(body), err
}

// waitReady waits until every front forwards requests and, if it is an agent, sees all members.
func (r *runner) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for _, addr := range append(append([]string(nil), r.spec.Members...), r.spec.Fronts...) {
		err := wait.Until(ctx, 50*time.Millisecond, func() error {
			_, err := r.fetch(ctx, http.MethodGet, addr, "/ready")
			return err
		})
		if err != nil {
			return fmt.Errorf("not ready within %v: %w", readyTimeout, err)
		}
	}
	if r.spec.ExpectedMembers == 0 {
		return nil
	}
	for _, addr := range r.spec.Fronts {
		err := wait.Until(ctx, 200*time.Millisecond, func() error {
			up, err := r.fetchMetricSum(ctx, addr, "backhand_member_candidate{")
			if err == nil && int(up) < r.spec.ExpectedMembers {
				err = fmt.Errorf("%s sees %v members of %d", addr, up, r.spec.ExpectedMembers)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("not ready within %v: %w", readyTimeout, err)
		}
	}
	return nil
}

// fetchMetricSum fetches an agent's metrics and sums the lines that start with prefix.
func (r *runner) fetchMetricSum(ctx context.Context, addr, prefix string) (total float64, err error) {
	text, err := r.fetch(ctx, http.MethodGet, addr, "/backhand/metrics")
	if err != nil {
		return 0, err
	}
	return SumMetrics(text, prefix)
}

// SumMetrics sums the values of the Prometheus metric lines that start with prefix.
func SumMetrics(text, prefix string) (total float64, err error) {
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, prefix) {
			words := strings.Fields(line)
			v, err := strconv.ParseFloat(words[len(words)-1], 64)
			if err != nil {
				return 0, err
			}
			total += v
		}
	}
	return total, nil
}
