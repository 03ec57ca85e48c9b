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

	"backhand/status/athena"
)

// The farm of mod_athena's kind: servers without an agent, which say over HTTP how busy they are. Each tells another agent; all
// come to know.

const (
	reportsFarm = "reports"
	reportsPath = "/reports/"
	// reportsServiceTime is short enough for the slots that a chore leaves of one server, at the highest rate.
	reportsServiceTime = 8 * time.Millisecond
	pushInterval       = 250 * time.Millisecond
	// maxPushResponseBytes bounds what is read of an answer. That to a good update is empty.
	maxPushResponseBytes = 1 << 10

	jobSlots      = originSlots - 1
	jobInterval   = 20 * time.Second // from one to the next
	firstJobDelay = 13 * time.Second // the first; the mortal origin is back by then
	jobDuration   = 5 * time.Second
)

// serverNames are the members of the farm. The first has chores to do.
func serverNames() []string { return []string{"app01", "app02"} }

// reportsChain is by what the servers said of their jobs, and by what they were given since: between two pushes the one that was the
// idlest would get all.
const reportsChain = `byExpr stat("jobs") + outstanding`

// reportsRoute is the route of the front. No balancer can know of a server's chores but by what it says.
const reportsRoute = `
[[route]]
path  = "` + reportsPath + `" # like ProxyPass: the host in "to" is a farm, and members receive /app/...
to    = "http://` + reportsFarm + `/app/"
chain = ["byRandom", '` + reportsChain + `']
`

// addServers makes the toys that run no agent.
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

// reportsConfig is what each node's file says of the farm: the same on all, so that all can be asked and told.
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

// athenaURL returns the URL under which programs ask and tell an agent.
func (c *cluster) athenaURL(i int) string {
	return "http://" + nodeIP(i) + ":" + c.athenaPort + "/athena"
}

// pushStats tells an agent every now and then how busy a server is, until the context ends. A shell script with curl would do.
func (c *cluster) pushStats(ctx context.Context, t *fakeOrigin, apiURL string) {
	failed := false
	for {
		jobs, load := t.stats(time.Now())
		err := pushOnce(ctx, apiURL, fmt.Sprintf("update/phys?h=%s,jobs=%d,load1=%.2f", t.name, jobs, load))
		if ctx.Err() == nil && (err != nil) != failed {
			failed = err != nil
			c.printf("%s pushing its load to %s: %s", t.name, apiURL, describePushResult(err))
		}
		if !sleep(ctx, pushInterval) {
			return
		}
	}
}

// describePushResult says how a push went that went otherwise than the one before.
func describePushResult(err error) string {
	if err == nil {
		return "working again"
	}
	return err.Error()
}

// pushOnce makes one update.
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

// runBackgroundJobs gives the first server a job of its own, again and again.
func (c *cluster) runBackgroundJobs(ctx context.Context) {
	busy := c.servers[0]
	for wait := firstJobDelay; sleep(ctx, wait); wait = jobInterval - jobDuration {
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
