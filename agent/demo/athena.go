package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"backhand/agent/internal/component"
	"backhand/status/athena"
)

// The reports farm works as in mod_athena: its servers run no agent and push their load over HTTP.
// Each pushes to a different agent, and gossip spreads the values.

const (
	reportsFarm = "reports"
	reportsPath = "/reports/"
	// reportsServiceTime lets the one slot that a background job leaves handle the peak rate.
	reportsServiceTime = 8 * time.Millisecond
	pushInterval       = 250 * time.Millisecond
	// maxPushResponseBytes limits error responses; a successful update has no body.
	maxPushResponseBytes = 1 << 10

	jobSlots      = originSlots - 1
	jobInterval   = 20 * time.Second
	firstJobDelay = 13 * time.Second // after the crashed origin has restarted
	jobDuration   = 5 * time.Second
)

// serverNames returns the members of the reports farm. The first runs the background jobs.
func serverNames() []string { return []string{"app01", "app02"} }

// reportsChain adds the requests assigned since the last push to the pushed job count. Otherwise
// the idlest server would get every request between two pushes.
const reportsChain = `byExpr stat("jobs") + outstanding`

// reportsRoute is the load balancer's route. Only pushed statistics reveal background jobs.
const reportsRoute = `
[[route]]
path  = "` + reportsPath + `" # like ProxyPass: the host in "to" is a farm, and members receive /app/...
to    = "http://` + reportsFarm + `/app/"
chain = ["byRandom", '` + reportsChain + `']
`

// addServers creates the simulated servers that run no agent.
func (c *cluster) addServers() error {
	for i, name := range serverNames() {
		t, err := newFakeOrigin(name, reportsServiceTime, nodeIP(len(demoNodes)+i))
		if err != nil {
			return fmt.Errorf("simulated server %s: %w", name, err)
		}
		c.servers = append(c.servers, t)
	}
	return nil
}

// reportsConfig returns node i's configuration for the reports farm. All nodes list the same farm,
// so that each can accept queries and updates.
func (c *cluster) reportsConfig(i int) string {
	var members []string
	for _, t := range c.servers {
		members = append(members, fmt.Sprintf("{ name = %q, url = \"http://%s\" }", t.name, t.addr))
	}
	return fmt.Sprintf(`
[athena] # Athena API: programs ask which server to use, and servers without an agent push load
listen = "%s:%s"

[[farm]]
name   = %q
chain  = ['%s'] # for API queries; proxied requests use the route's chain
expect_update = "3s"          # a member that pushes nothing for this long is marked out
member = [ %s ]
`, nodeIP(i), c.athenaPort, reportsFarm, reportsChain, strings.Join(members, ", "))
}

// athenaURL returns the base URL of node i's Athena API.
func (c *cluster) athenaURL(i int) string {
	return "http://" + nodeIP(i) + ":" + c.athenaPort + "/athena"
}

// pushStats periodically pushes a server's load to an agent until ctx is done.
func (c *cluster) pushStats(ctx context.Context, t *fakeOrigin, apiURL string) {
	failed := false
	for {
		jobs, load := t.stats(time.Now())
		err := pushOnce(ctx, apiURL, fmt.Sprintf("update/phys?h=%s,jobs=%d,load1=%.2f", t.name, jobs, load))
		if ctx.Err() == nil && (err != nil) != failed {
			failed = err != nil
			c.printf("%s pushing its load to %s: %s", t.name, apiURL, describePushResult(err))
		}
		if !component.Sleep(ctx, pushInterval) {
			return
		}
	}
}

// describePushResult describes a push whose outcome differs from the previous one.
func describePushResult(err error) string {
	if err == nil {
		return "working again"
	}
	return err.Error()
}

// pushOnce sends one update.
func pushOnce(ctx context.Context, apiURL, update string) error {
	at, err := url.Parse(apiURL)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	r, err := (&athena.Target{URL: at}).Ask(ctx, update, nil, maxPushResponseBytes)
	if err == nil && r.Status != http.StatusOK {
		err = errors.New(cmp.Or(r.Refusal, strings.TrimSpace(string(r.Body))))
	}
	return err
}

// runBackgroundJobs periodically occupies the first server with a job.
func (c *cluster) runBackgroundJobs(ctx context.Context) {
	busy := c.servers[0]
	for wait := firstJobDelay; component.Sleep(ctx, wait); wait = jobInterval - jobDuration {
		c.printf("%s reports a background job, so requests for %s go to the other server",
			busy.name, reportsPath)
		job, end := context.WithTimeout(ctx, jobDuration)
		busy.occupySlots(job, jobSlots)
		end()
		if ctx.Err() == nil {
			c.printf("the background job on %s has finished", busy.name)
		}
	}
}
